//! Tests that passwords, tokens, keys and credentials sent to a node never appear in its logs, metrics or
//! responses, even at the most detailed log level.
//!
//! The test replaces the logging of its process, so no other test may run in the same process.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_access::ScramCredential;
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ScramCredentialUpsertion,
};
use highwater_kafka_wire::messages::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use highwater_kafka_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use highwater_kafka_wire::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_server::NodeConfig;
use tonic::Request;
use tracing_subscriber::filter::LevelFilter;

use crate::support::amqp_client::{AmqpClient, with_amqp};
use crate::support::captured_log::CapturedLog;
use crate::support::identity_provider::IdentityProvider;
use crate::support::kafka_client::KafkaClient;
use crate::support::own_process::passed_in_own_process;
use crate::support::secure_node::{ADMIN, Client, SecureNode};

const PASSWORD: &str = "marked-password";
const WRONG_PASSWORD: &str = "marked-attempt";
const SALTED_PASSWORD: &[u8; 32] = b"marked-salted-password-012345678";
const SCRAM_SHA_256: i8 = 1;
const HOUR: Duration = Duration::from_secs(60 * 60);

/// A secret, and the forms in which a log could contain it.
struct Secret {
    name: String,
    forms: Vec<String>,
}

impl Secret {
    fn new(name: impl Into<String>, bytes: &[u8]) -> Self {
        let list = format!("{bytes:?}");
        let hex = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        // Depending on their type, `{:?}` prints bytes as a string with escapes or as a list of numbers.
        let escaped = bytes.escape_ascii().to_string();
        let forms = vec![escaped, list.trim_matches(['[', ']']).to_owned(), hex, STANDARD.encode(bytes)];
        Self { name: name.into(), forms }
    }

    fn check(&self, place: &str, text: &str) {
        for form in &self.forms {
            if let Some(at) = text.find(form.as_str()) {
                let line = text[..at].rfind('\n').map_or(0, |end| end + 1);
                panic!("{} is in {place}: {}", self.name, text[line..].lines().next().unwrap_or_default());
            }
        }
    }
}

/// Sends calls with an authorization header. Returns the text of the responses.
async fn call_with(node: &SecureNode, authorization: &str) -> String {
    let mut request = Request::new(v1::ListTopicsRequest::default());
    request.metadata_mut().insert("authorization", authorization.parse().expect("text"));
    let mut client = AdminServiceClient::new(node.channel(Client::Stranger).await);
    format!("{:?}", client.list_topics(request).await)
}

/// Logs in to the Kafka listener. Returns the text of the response.
async fn log_in(node: &SecureNode, mechanism: &str, message: String) -> String {
    let mut client = KafkaClient::connect_as(node, Client::Stranger).await;
    let request = SaslHandshakeRequest { mechanism: mechanism.to_owned() };
    let answer: SaslHandshakeResponse = client.call(Api::SaslHandshake, &request).await;
    assert_eq!(answer.error_code, 0, "{:?}", answer.mechanisms);
    let request = SaslAuthenticateRequest { auth_bytes: message.into() };
    format!("{:?}", client.call::<SaslAuthenticateResponse>(Api::SaslAuthenticate, &request).await)
}

/// Logs in to the AMQP listener. Returns the text of the response.
async fn log_in_over_amqp(node: &SecureNode, password: &str) -> String {
    let mut client = AmqpClient::connect_as(node, Client::Stranger).await;
    format!("{:?}", client.log_in("PLAIN", format!("\0clerk\0{password}").as_bytes()).await)
}

/// Sets a user's password as Kafka's tools do, then describes the user's credential. Returns the text of the responses.
async fn set_credential(node: &SecureNode) -> String {
    let mut client = KafkaClient::connect_as(node, ADMIN).await;
    let upsertion = ScramCredentialUpsertion {
        name: "porter".to_owned(),
        mechanism: SCRAM_SHA_256,
        iterations: 4096,
        salt: "salt".into(),
        salted_password: SALTED_PASSWORD[..].into(),
    };
    let request = AlterUserScramCredentialsRequest { upsertions: vec![upsertion], ..Default::default() };
    let set: AlterUserScramCredentialsResponse = client.call(Api::AlterUserScramCredentials, &request).await;
    assert_eq!(set.results[0].error_code, 0, "{set:?}");
    let request = DescribeUserScramCredentialsRequest::default();
    let described: DescribeUserScramCredentialsResponse =
        client.call(Api::DescribeUserScramCredentials, &request).await;
    format!("{set:?}\n{described:?}")
}

#[tokio::test]
async fn no_secret_is_in_the_log_the_metrics_or_an_answer() {
    if passed_in_own_process(no_secret_is_in_the_log_the_metrics_or_an_answer) {
        return;
    }
    let log = CapturedLog::start(LevelFilter::TRACE);
    let provider = IdentityProvider::start().await;
    let change = |config: &mut NodeConfig| {
        *config = NodeConfig { oidc: provider.config(), ..with_amqp(config.clone()) };
    };
    let node = SecureNode::start_with(&[], change).await;
    let token = provider.token("first", "billing", HOUR);
    let refused = provider.token("first", "billing", Duration::ZERO);
    let malformed = format!("{}x", provider.token("first", "another", HOUR));

    node.set_password("clerk", PASSWORD).await;
    let basic = |password: &str| format!("Basic {}", STANDARD.encode(format!("clerk:{password}")));
    let mut answers = vec![set_credential(&node).await];
    for password in [PASSWORD, WRONG_PASSWORD] {
        answers.push(call_with(&node, &basic(password)).await);
        answers.push(log_in(&node, "PLAIN", format!("\0clerk\0{password}")).await);
        answers.push(log_in_over_amqp(&node, password).await);
    }
    for token in [&token, &refused, &malformed] {
        answers.push(call_with(&node, &format!("Bearer {token}")).await);
        answers.push(log_in(&node, "OAUTHBEARER", format!("n,,\x01auth=Bearer {token}\x01\x01")).await);
    }
    answers.push(call_with(&node, &format!("Basic {PASSWORD}")).await);
    let (_, metrics) = node.node.http("/metrics").await;

    let mut secrets = vec![
        Secret::new("the password", PASSWORD.as_bytes()),
        Secret::new("the wrong password", WRONG_PASSWORD.as_bytes()),
        Secret::new("the password in a header", format!("clerk:{PASSWORD}").as_bytes()),
        Secret::new("the wrong password in a header", format!("clerk:{WRONG_PASSWORD}").as_bytes()),
        Secret::new("the salted password", SALTED_PASSWORD),
        Secret::new("the token", token.as_bytes()),
        Secret::new("the expired token", refused.as_bytes()),
        Secret::new("the malformed token", malformed.as_bytes()),
    ];
    for (user, credentials) in node.node.node.broker().cluster().access().users.iter() {
        for ScramCredential { stored_key, server_key, .. } in credentials {
            secrets.push(Secret::new(format!("the stored key of {user}"), stored_key));
            secrets.push(Secret::new(format!("the server key of {user}"), server_key));
        }
    }
    let key = node.private_key();
    let lines = key.lines().filter(|line| !line.starts_with("-----"));
    secrets.extend(lines.map(|line| Secret::new("the private key of the node", line.as_bytes())));

    let log = log.text();
    assert!(log.contains("a login failed") && log.contains("TRACE"), "the log is incomplete");
    for secret in &secrets {
        secret.check("the log", &log);
        secret.check("the metrics", &metrics);
        answers.iter().for_each(|answer| secret.check("an answer", answer));
    }
}
