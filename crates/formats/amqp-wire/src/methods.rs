//! The methods of AMQP 0-9-1 and RabbitMQ's extensions, in both directions.

use bytes::{Bytes, BytesMut};

use crate::decode_error::DecodeError;
use crate::field::{Field, FieldReader, FieldWriter, Secret};
use crate::method::{MethodId, methods};
use crate::table::Table;

methods! {
    ConnectionStart = 10, 10, "connection.start" {
        version_major: u8,
        version_minor: u8,
        server_properties: Table,
        mechanisms: Bytes,
        locales: Bytes,
    }
    ConnectionStartOk = 10, 11, "connection.start_ok" {
        client_properties: Table,
        mechanism: String,
        response: Secret,
        locale: String,
    }
    ConnectionSecure = 10, 20, "connection.secure" {
        challenge: Bytes,
    }
    ConnectionSecureOk = 10, 21, "connection.secure_ok" {
        response: Secret,
    }
    ConnectionTune = 10, 30, "connection.tune" {
        channel_max: u16,
        frame_max: u32,
        heartbeat: u16,
    }
    ConnectionTuneOk = 10, 31, "connection.tune_ok" {
        channel_max: u16,
        frame_max: u32,
        heartbeat: u16,
    }
    ConnectionOpen = 10, 40, "connection.open" {
        virtual_host: String,
        capabilities: String,
        insist: bool,
    }
    ConnectionOpenOk = 10, 41, "connection.open_ok" {
        known_hosts: String,
    }
    ConnectionClose = 10, 50, "connection.close" {
        reply_code: u16,
        reply_text: String,
        class_id: u16,
        method_id: u16,
    }
    ConnectionCloseOk = 10, 51, "connection.close_ok" {}
    ConnectionBlocked = 10, 60, "connection.blocked" {
        reason: String,
    }
    ConnectionUnblocked = 10, 61, "connection.unblocked" {}
    ConnectionUpdateSecret = 10, 70, "connection.update_secret" {
        new_secret: Secret,
        reason: String,
    }
    ConnectionUpdateSecretOk = 10, 71, "connection.update_secret_ok" {}

    ChannelOpen = 20, 10, "channel.open" {
        out_of_band: String,
    }
    ChannelOpenOk = 20, 11, "channel.open_ok" {
        channel_id: Bytes,
    }
    ChannelFlow = 20, 20, "channel.flow" {
        active: bool,
    }
    ChannelFlowOk = 20, 21, "channel.flow_ok" {
        active: bool,
    }
    ChannelClose = 20, 40, "channel.close" {
        reply_code: u16,
        reply_text: String,
        class_id: u16,
        method_id: u16,
    }
    ChannelCloseOk = 20, 41, "channel.close_ok" {}

    AccessRequest = 30, 10, "access.request" {
        realm: String,
        exclusive: bool,
        passive: bool,
        active: bool,
        write: bool,
        read: bool,
    }
    AccessRequestOk = 30, 11, "access.request_ok" {
        ticket: u16,
    }

    ExchangeDeclare = 40, 10, "exchange.declare" {
        ticket: u16,
        exchange: String,
        r#type: String,
        passive: bool,
        durable: bool,
        auto_delete: bool,
        internal: bool,
        nowait: bool,
        arguments: Table,
    }
    ExchangeDeclareOk = 40, 11, "exchange.declare_ok" {}
    ExchangeDelete = 40, 20, "exchange.delete" {
        ticket: u16,
        exchange: String,
        if_unused: bool,
        nowait: bool,
    }
    ExchangeDeleteOk = 40, 21, "exchange.delete_ok" {}
    ExchangeBind = 40, 30, "exchange.bind" {
        ticket: u16,
        destination: String,
        source: String,
        routing_key: String,
        nowait: bool,
        arguments: Table,
    }
    ExchangeBindOk = 40, 31, "exchange.bind_ok" {}
    ExchangeUnbind = 40, 40, "exchange.unbind" {
        ticket: u16,
        destination: String,
        source: String,
        routing_key: String,
        nowait: bool,
        arguments: Table,
    }
    ExchangeUnbindOk = 40, 51, "exchange.unbind_ok" {}

    QueueDeclare = 50, 10, "queue.declare" {
        ticket: u16,
        queue: String,
        passive: bool,
        durable: bool,
        exclusive: bool,
        auto_delete: bool,
        nowait: bool,
        arguments: Table,
    }
    QueueDeclareOk = 50, 11, "queue.declare_ok" {
        queue: String,
        message_count: u32,
        consumer_count: u32,
    }
    QueueBind = 50, 20, "queue.bind" {
        ticket: u16,
        queue: String,
        exchange: String,
        routing_key: String,
        nowait: bool,
        arguments: Table,
    }
    QueueBindOk = 50, 21, "queue.bind_ok" {}
    QueuePurge = 50, 30, "queue.purge" {
        ticket: u16,
        queue: String,
        nowait: bool,
    }
    QueuePurgeOk = 50, 31, "queue.purge_ok" {
        message_count: u32,
    }
    QueueDelete = 50, 40, "queue.delete" {
        ticket: u16,
        queue: String,
        if_unused: bool,
        if_empty: bool,
        nowait: bool,
    }
    QueueDeleteOk = 50, 41, "queue.delete_ok" {
        message_count: u32,
    }
    QueueUnbind = 50, 50, "queue.unbind" {
        ticket: u16,
        queue: String,
        exchange: String,
        routing_key: String,
        arguments: Table,
    }
    QueueUnbindOk = 50, 51, "queue.unbind_ok" {}

    BasicQos = 60, 10, "basic.qos" {
        prefetch_size: u32,
        prefetch_count: u16,
        global: bool,
    }
    BasicQosOk = 60, 11, "basic.qos_ok" {}
    BasicConsume = 60, 20, "basic.consume" {
        ticket: u16,
        queue: String,
        consumer_tag: String,
        no_local: bool,
        no_ack: bool,
        exclusive: bool,
        nowait: bool,
        arguments: Table,
    }
    BasicConsumeOk = 60, 21, "basic.consume_ok" {
        consumer_tag: String,
    }
    BasicCancel = 60, 30, "basic.cancel" {
        consumer_tag: String,
        nowait: bool,
    }
    BasicCancelOk = 60, 31, "basic.cancel_ok" {
        consumer_tag: String,
    }
    BasicPublish = 60, 40, "basic.publish" {
        ticket: u16,
        exchange: String,
        routing_key: String,
        mandatory: bool,
        immediate: bool,
    }
    BasicReturn = 60, 50, "basic.return" {
        reply_code: u16,
        reply_text: String,
        exchange: String,
        routing_key: String,
    }
    BasicDeliver = 60, 60, "basic.deliver" {
        consumer_tag: String,
        delivery_tag: u64,
        redelivered: bool,
        exchange: String,
        routing_key: String,
    }
    BasicGet = 60, 70, "basic.get" {
        ticket: u16,
        queue: String,
        no_ack: bool,
    }
    BasicGetOk = 60, 71, "basic.get_ok" {
        delivery_tag: u64,
        redelivered: bool,
        exchange: String,
        routing_key: String,
        message_count: u32,
    }
    BasicGetEmpty = 60, 72, "basic.get_empty" {
        cluster_id: String,
    }
    BasicAck = 60, 80, "basic.ack" {
        delivery_tag: u64,
        multiple: bool,
    }
    BasicReject = 60, 90, "basic.reject" {
        delivery_tag: u64,
        requeue: bool,
    }
    BasicRecoverAsync = 60, 100, "basic.recover_async" {
        requeue: bool,
    }
    BasicRecover = 60, 110, "basic.recover" {
        requeue: bool,
    }
    BasicRecoverOk = 60, 111, "basic.recover_ok" {}
    BasicNack = 60, 120, "basic.nack" {
        delivery_tag: u64,
        multiple: bool,
        requeue: bool,
    }

    ConfirmSelect = 85, 10, "confirm.select" {
        nowait: bool,
    }
    ConfirmSelectOk = 85, 11, "confirm.select_ok" {}

    TxSelect = 90, 10, "tx.select" {}
    TxSelectOk = 90, 11, "tx.select_ok" {}
    TxCommit = 90, 20, "tx.commit" {}
    TxCommitOk = 90, 21, "tx.commit_ok" {}
    TxRollback = 90, 30, "tx.rollback" {}
    TxRollbackOk = 90, 31, "tx.rollback_ok" {}
}

impl Method {
    /// Returns whether a message follows the method.
    pub fn has_content(&self) -> bool {
        matches!(
            self,
            Self::BasicPublish(_) | Self::BasicReturn(_) | Self::BasicDeliver(_) | Self::BasicGetOk(_)
        )
    }
}
