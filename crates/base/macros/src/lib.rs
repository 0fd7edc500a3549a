//! The attribute with which a node implements its gRPC services.
//!
//! `#[tonic::async_trait]` gives each method lifetime bounds. Under such bounds, rustc does not remember that a type is
//! `Send`, and proves it for the whole broker again in each method. This attribute has the same effect at run time, but
//! boxes each future in a function without bounds.

use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::{Error, FnArg, ImplItem, ImplItemFn, ItemImpl, ReturnType, Type, parse_macro_input, parse_quote};

/// Replaces `#[tonic::async_trait]` on the implementation of a generated service.
///
/// Each `async fn NAME` becomes the private method `serve_NAME`, to which the trait's method forwards. A signature must
/// therefore spell out the type of a stream, instead of naming the trait's associated type.
#[proc_macro_attribute]
pub fn grpc_service(_arguments: TokenStream, item: TokenStream) -> TokenStream {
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
    quote!(#implementation impl #service { #(#handlers)* }).into()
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
