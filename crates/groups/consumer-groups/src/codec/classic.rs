//! Encodes and decodes the data of classic groups.

use std::time::Duration;

use super::{Reader, wire};
use crate::classic::{ClassicMember, ClassicProtocol, Generation};
use crate::error::GroupsError;

pub(super) fn write_generation(generation: &Generation) -> wire::Generation {
    wire::Generation {
        protocol_type: generation.protocol_type.clone(),
        protocol: generation.protocol.clone(),
        leader: generation.leader.as_str().to_owned(),
        size: generation.size,
    }
}

pub(super) fn read_generation(reader: Reader, generation: wire::Generation) -> Result<Generation, GroupsError> {
    Ok(Generation {
        leader: reader.member(&generation.leader)?,
        protocol_type: generation.protocol_type,
        protocol: generation.protocol,
        size: generation.size,
    })
}

pub(super) fn write_member(member: &ClassicMember) -> wire::ClassicMember {
    let protocol = |protocol: &ClassicProtocol| wire::ClassicProtocol {
        name: protocol.name.clone(),
        metadata: protocol.metadata.clone(),
    };
    wire::ClassicMember {
        session_timeout_ms: u64::try_from(member.session_timeout.as_millis()).unwrap_or(u64::MAX),
        protocols: member.protocols.iter().map(protocol).collect(),
    }
}

pub(super) fn read_member(member: wire::ClassicMember) -> ClassicMember {
    let protocol =
        |protocol: wire::ClassicProtocol| ClassicProtocol { name: protocol.name, metadata: protocol.metadata };
    ClassicMember {
        session_timeout: Duration::from_millis(member.session_timeout_ms),
        protocols: member.protocols.into_iter().map(protocol).collect(),
    }
}
