//! Offers functions of the broker as methods of another type.

/// Defines methods that call the function of the same name on a component of the broker. `$component` is the method of
/// `Broker` that returns it, and `$type` its type.
///
/// Futures are boxed. Otherwise, each front end that awaits one would compile it again.
macro_rules! delegate {
    ($component:ident: $type:ident =>) => {};
    ($component:ident: $type:ident => fn $name:ident($($argument:ident: $kind:ty),*) -> $output:ty; $($rest:tt)*) => {
        #[doc = concat!("See [`highwater_broker::", stringify!($type), "::", stringify!($name), "`].")]
        pub fn $name(&self, $($argument: $kind),*) -> $output {
            self.broker().$component().$name($($argument),*)
        }
        delegate!($component: $type => $($rest)*);
    };
    ($component:ident: $type:ident => async fn $name:ident($($argument:ident: $kind:ty),*) -> $output:ty; $($rest:tt)*) => {
        #[doc = concat!("See [`highwater_broker::", stringify!($type), "::", stringify!($name), "`].")]
        pub fn $name(&self, $($argument: $kind),*) -> futures_util::future::BoxFuture<'a, $output> {
            Box::pin(self.broker().$component().$name($($argument),*))
        }
        delegate!($component: $type => $($rest)*);
    };
}

pub(crate) use delegate;
