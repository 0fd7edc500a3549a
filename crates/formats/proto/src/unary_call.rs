//! Names a unary method by the type of its request, so that one function can make or serve any call.

use std::pin::Pin;

use bytes::Bytes;
use prost::Message;
use tonic::body::Body;
use tonic::client::{Grpc, GrpcService};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Body as HttpBody, StdError};
use tonic::{Request, Response, Status};

use crate::unary::{ErasedCodec, decode_response, erase};
use crate::{internal, v1};

/// The request of a unary method.
pub trait UnaryCall: Message + Default + Clone + 'static {
    /// What the method returns.
    type Response: Message + Default + Clone + 'static;
    /// The method's name, such as `CreateTopic`.
    const NAME: &'static str;
    /// The method's path in HTTP/2.
    const PATH: &'static str;
}

/// The outcome of a call that is being served.
pub type Served<'a, R> =
    Pin<Box<dyn Future<Output = Result<Response<<R as UnaryCall>::Response>, Status>> + Send + 'a>>;

/// Serves the method whose request is `R`.
pub trait Serves<R: UnaryCall>: Send + Sync + 'static {
    /// Answers one call.
    fn serve(&self, request: Request<R>) -> Served<'_, R>;
}

/// Implements each administrative service for which `T` [`Serves`] all methods.
pub struct Dispatch<T>(pub T);

/// Makes a call.
///
/// # Errors
/// Returns the server's status, or the failure of the connection.
pub async fn call<T, R: UnaryCall>(
    mut client: Grpc<T>,
    request: Request<R>,
) -> Result<Response<R::Response>, Status>
where
    T: GrpcService<Body>,
    T::ResponseBody: HttpBody<Data = Bytes, Error: Into<StdError>> + Send + 'static,
{
    let not_ready = |error: T::Error| Status::unknown(format!("the connection is not ready: {}", error.into()));
    client.ready().await.map_err(not_ready)?;
    let path = PathAndQuery::from_static(R::PATH);
    decode_response(Box::pin(client.unary(request.map(erase), path, ErasedCodec)).await?)
}

macro_rules! unary_call {
    ($service:literal, $name:literal, $request:ty, $response:ty) => {
        impl UnaryCall for $request {
            type Response = $response;
            const NAME: &'static str = $name;
            const PATH: &'static str = concat!("/", $service, "/", $name);
        }
    };
}

/// The lifetimes are those that `async_trait` gives the methods of the generated trait.
macro_rules! dispatch {
    ($service:path; $($method:ident($request:ty),)*) => {
        impl<T> $service for Dispatch<T>
        where
            $(T: Serves<$request>,)*
        {
            $(fn $method<'service, 'call>(&'service self, request: Request<$request>) -> Served<'call, $request>
            where
                'service: 'call,
                Self: 'call,
            {
                self.0.serve(request)
            })*
        }
    };
}

include!("generated/unary_calls.rs");
