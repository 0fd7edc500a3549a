//! The attribute with which a node implements its gRPC services.
//!
//! `#[tonic::async_trait]` gives each method lifetime bounds. Under such bounds, rustc does not remember that a type is
//! `Send`, and proves it for the whole broker again in each method. This attribute has the same effect at run time, but
//! boxes each future in a function without bounds.

use heck::ToUpperCamelCase as _;
use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::punctuated::Punctuated;
use syn::{
    Error, FnArg, Ident, ImplItem, ImplItemFn, ItemImpl, ReturnType, Token, Type, parse_macro_input,
    parse_quote,
};

/// Replaces `#[tonic::async_trait]` on the implementation of a generated service.
///
/// Each `async fn NAME` becomes the private method `serve_NAME`, to which the trait's method forwards. A signature must
/// therefore spell out the type of a stream, instead of naming the trait's associated type.
///
/// The arguments name the service's administrative methods. `create_queue` passes a `v1::CreateQueueRequest` to
/// `self.administer`.
#[proc_macro_attribute]
pub fn grpc_service(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let administrative = parse_macro_input!(arguments with Punctuated::<Ident, Token![,]>::parse_terminated);
    let mut implementation = parse_macro_input!(item as ItemImpl);
    let service = implementation.self_ty.clone();
    let mut handlers = Vec::new();
    for item in &mut implementation.items {
        if let ImplItem::Fn(method) = item {
            match take_handler(method, &service) {
                Ok(handler) => handlers.push(handler),
                Err(error) => return error.into_compile_error().into(),
            }
        }
    }
    implementation.items.extend(administrative.iter().map(administered));
    quote!(#implementation impl #service { #(#handlers)* }).into()
}

fn administered(method: &Ident) -> ImplItem {
    let request = format_ident!("{}Request", method.to_string().to_upper_camel_case());
    parse_quote! {
        fn #method<'service, 'call>(
            &'service self,
            request: ::tonic::Request<v1::#request>,
        ) -> ::highwater_proto::Served<'call, v1::#request>
        where
            'service: 'call,
        {
            self.administer(request)
        }
    }
}

/// Returns the method under its new name, and leaves one in its place that forwards to it.
fn take_handler(method: &mut ImplItemFn, service: &Type) -> Result<ImplItemFn, Error> {
    let signature = &method.sig;
    let (Some(FnArg::Typed(request)), ReturnType::Type(_, output)) =
        (signature.inputs.last(), &signature.output)
    else {
        return Err(Error::new_spanned(signature, "a gRPC method takes a request and returns a result"));
    };
    let (name, request) = (&signature.ident, &request.ty);
    let handler_name = format_ident!("serve_{}", name);
    let future = quote!(::std::future::Future<Output = #output> + Send);
    let forwarding = parse_quote! {
        fn #name<'service, 'call>(&'service self, request: #request) -> ::std::pin::Pin<Box<dyn #future + 'call>>
        where
            'service: 'call,
        {
            fn boxed(service: &#service, request: #request) -> ::std::pin::Pin<Box<dyn #future + '_>> {
                Box::pin(service.#handler_name(request))
            }
            boxed(self, request)
        }
    };
    let mut handler = std::mem::replace(method, forwarding);
    handler.sig.ident = handler_name;
    Ok(handler)
}
