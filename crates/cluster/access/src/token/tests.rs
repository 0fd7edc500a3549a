//! Tests valid, invalid and forged tokens.

use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use serde_json::json;

use super::*;

const NOW: TimestampMs = TimestampMs(1_800_000_000_000);

/// An identity provider with one key.
struct Provider(EcdsaKeyPair);

impl Provider {
    fn new() -> Self {
        let random = SystemRandom::new();
        let key = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).unwrap();
        Self(EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, key.as_ref(), &random).unwrap())
    }

    fn keys(&self, id: &str) -> TokenKeys {
        let point = self.0.public_key().as_ref();
        let [x, y] = [&point[1..33], &point[33..]].map(|half| URL_SAFE_NO_PAD.encode(half));
        let key = json!({ "kty": "EC", "crv": "P-256", "kid": id, "use": "sig", "x": x, "y": y });
        let secret = json!({ "kty": "oct", "kid": "shared", "k": "c2VjcmV0" });
        let unknown = json!({ "kty": "EC", "crv": "secp256k1", "alg": "ES256K", "kid": "new", "x": x, "y": y });
        TokenKeys::parse(json!({ "keys": [unknown, key, secret] }).to_string().as_bytes()).unwrap()
    }

    fn token(&self, header: &Value, claims: &Value) -> String {
        let [header, claims] = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let signed = format!("{header}.{claims}");
        let signature = self.0.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

fn rules() -> TokenRules {
    TokenRules {
        issuer: "https://login.example.com".to_owned(),
        audience: "highwater".to_owned(),
        audience_claim: "aud".to_owned(),
        user_claim: "sub".to_owned(),
    }
}

fn claims(changed: &Value) -> Value {
    let mut claims = json!({
        "iss": "https://login.example.com", "aud": ["highwater", "other"], "sub": "billing", "exp": 1_800_000_300,
    });
    claims.as_object_mut().unwrap().extend(changed.as_object().unwrap().clone());
    claims
}

fn header() -> Value {
    json!({ "alg": "ES256", "kid": "a" })
}

#[test]
fn a_valid_token_names_its_user_until_it_expires() {
    let provider = Provider::new();
    let (keys, token) = (provider.keys("a"), provider.token(&header(), &claims(&json!({}))));
    let user = rules().check(&token, &keys, NOW).unwrap();
    assert_eq!(user, TokenUser { user: "billing".to_owned(), valid_until: TimestampMs(1_800_000_330_000) });
    let late = rules().check(&token, &keys, user.valid_until);
    assert_eq!(late, Err(TokenError::Expired(TimestampMs(1_800_000_300_000))));
}

#[test]
fn a_token_is_told_from_a_password() {
    assert!(is_token(&Provider::new().token(&header(), &json!({}))));
    for password in ["", "s3cret", "a.b.c", "eyJ9.eyJ9.x", "correct.horse.battery.staple"] {
        assert!(!is_token(password), "{password}");
    }
}

#[test]
fn a_token_that_does_not_fit_is_refused_with_its_reason() {
    let provider = Provider::new();
    for (changed, reason) in [
        (json!({ "iss": "https://elsewhere.example.com" }), "not issued by https://login.example.com"),
        (json!({ "aud": "other" }), "must contain 'highwater'"),
        (json!({ "aud": null }), "its claim 'aud' must contain"),
        (json!({ "nbf": 1_800_000_100 }), "valid from"),
        (json!({ "sub": "" }), "no user's name in its claim 'sub'"),
        (json!({ "sub": 7 }), "no user's name"),
        (json!({ "sub": "admin" }), "never with a token"),
        (json!({ "exp": "soon" }), "cannot be read"),
    ] {
        let token = provider.token(&header(), &claims(&changed));
        let error = rules().check(&token, &provider.keys("a"), NOW).unwrap_err().to_string();
        assert!(error.contains(reason), "{changed}: {error}");
    }
}

/// Known attacks with forged tokens: the algorithm `none`, a public key used as a shared secret, and a token
/// signed with the attacker's own key.
#[test]
fn a_token_without_the_providers_signature_is_refused() {
    let (provider, stranger) = (Provider::new(), Provider::new());
    let keys = provider.keys("a");
    let check = |token: &str| rules().check(token, &keys, NOW).unwrap_err();
    let valid = claims(&json!({}));
    assert_eq!(check(&stranger.token(&header(), &valid)), TokenError::WrongSignature);
    assert_eq!(check(&provider.token(&json!({ "alg": "ES256", "kid": "b" }), &valid)), TokenError::UnknownKey);
    assert_eq!(
        check(&provider.token(&json!({ "alg": "HS256", "kid": "a" }), &valid)),
        TokenError::WrongSignature
    );
    assert_eq!(
        check(&provider.token(&json!({ "alg": "HS256", "kid": "shared" }), &valid)),
        TokenError::UnknownKey
    );
    for malformed in [
        provider.token(&json!({ "alg": "none", "kid": "a" }), &valid),
        String::new(),
        "a.b.c".to_owned(),
        "x".repeat(100_000),
    ] {
        assert!(matches!(check(&malformed), TokenError::Malformed(_)), "{malformed:.40}");
    }
    let token = provider.token(&header(), &valid);
    let (signed, _) = token.rsplit_once('.').unwrap();
    assert_eq!(check(&format!("{signed}.")), TokenError::WrongSignature);
}

#[test]
fn a_key_set_without_a_usable_key_is_refused() {
    for text in ["", "{}", r#"{"keys":[]}"#, r#"{"keys":[{"kty":"oct","k":"c2VjcmV0"}]}"#, "<html>"] {
        assert!(TokenKeys::parse(text.as_bytes()).is_err(), "{text}");
    }
}

#[test]
fn each_of_several_keys_with_one_id_is_tried_however_its_numbers_are_encoded() {
    let providers = [Provider::new(), Provider::new()];
    let keys = providers.each_ref().map(|provider| {
        let point = provider.0.public_key().as_ref();
        let x = base64::engine::general_purpose::STANDARD.encode(&point[1..33]);
        let y = URL_SAFE_NO_PAD.encode([&[0], &point[33..]].concat());
        json!({ "kty": "EC", "crv": "P-256", "kid": "a", "x": x, "y": y })
    });
    let keys = TokenKeys::parse(json!({ "keys": keys }).to_string().as_bytes()).unwrap();
    for provider in providers {
        let user = rules().check(&provider.token(&header(), &claims(&json!({}))), &keys, NOW);
        assert_eq!(user.unwrap().user, "billing");
    }
}

#[test]
fn another_claim_can_name_the_audience() {
    let (provider, rules) = (Provider::new(), TokenRules { audience_claim: "client_id".to_owned(), ..rules() });
    let check = |claims: &Value| rules.check(&provider.token(&header(), claims), &provider.keys("a"), NOW);
    let mut without_aud = claims(&json!({ "client_id": "highwater" }));
    without_aud.as_object_mut().unwrap().remove("aud");
    assert_eq!(check(&without_aud).unwrap().user, "billing");
    let error = check(&claims(&json!({ "client_id": "other" }))).unwrap_err().to_string();
    assert!(error.contains("'client_id' must contain 'highwater'"), "{error}");
}
