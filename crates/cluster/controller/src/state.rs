//! Metadata state machine: applies commands, and returns responses and deltas. Its only state is the current
//! image.

use bytes::Bytes;

use crate::codec;
use crate::command::MetadataCommand;
use crate::decision::{Decision, decide};
use crate::delta::MetadataDelta;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::response::MetadataResponse;

/// Result of applying a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// Response for the proposer.
    pub result: Result<MetadataResponse, MetadataError>,
    /// Metadata changes to process on this node. Empty if the command was rejected or changed nothing.
    pub delta: MetadataDelta,
}

/// State machine for cluster metadata.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MetadataState {
    image: MetadataImage,
}

impl MetadataState {
    /// Returns the current image. Clones are cheap and unaffected by later changes.
    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// Checks whether the command would be accepted now. Other commands may be applied before this one, so only
    /// the result of [`MetadataState::apply`] is final.
    ///
    /// # Errors
    /// Returns the reason if the command would be rejected.
    pub fn check(&self, command: &MetadataCommand) -> Result<(), MetadataError> {
        self.decide(command).map(|_| ())
    }

    /// Decides the outcome of a command. Rejects commands that raise the feature level beyond what this build
    /// supports, because this build could not continue at that level.
    fn decide(&self, command: &MetadataCommand) -> Result<Decision, MetadataError> {
        let decision = decide(&self.image, command)?;
        match command {
            MetadataCommand::RaiseFeatureLevel { level } if !level.is_supported() => {
                Err(MetadataError::UnknownFeatureLevel { level: *level })
            }
            _ => Ok(decision),
        }
    }

    /// Applies a command, or rejects it without changing anything. The result is identical on every node, with
    /// one exception: [`MetadataError::UnknownFeatureLevel`] means that only a newer build can apply the
    /// command.
    pub fn apply(&mut self, command: &MetadataCommand) -> Applied {
        let from = self.image.version();
        let decided = self.decide(command).map(|decision| {
            if !decision.effects.is_empty() {
                self.image.evolve(decision.effects);
            }
            (decision.outcome, decision.changes)
        });
        let to = self.image.version();
        match decided {
            Ok((outcome, changes)) => Applied {
                result: Ok(MetadataResponse { version: to, outcome }),
                delta: MetadataDelta { from, to, changes },
            },
            Err(error) => {
                Applied { result: Err(error), delta: MetadataDelta { from, to, changes: Vec::new() } }
            }
        }
    }

    /// Checks that this build can apply an encoded command. The command may still be rejected when it is
    /// applied.
    ///
    /// # Errors
    /// Returns an error in the same cases as [`MetadataState::apply_encoded`].
    pub fn check_encoded(&self, command: &[u8]) -> Result<(), MetadataError> {
        match codec::decode_command(command) {
            Err(MetadataError::ForgedFeatureLevel { .. }) => Ok(()),
            Err(error) => Err(error),
            Ok(command) => match self.decide(&command) {
                Err(error @ MetadataError::UnknownFeatureLevel { .. }) => Err(error),
                Ok(_) | Err(_) => Ok(()),
            },
        }
    }

    /// Applies an encoded command. Returns the encoded response (see [`codec::decode_response`]) and the
    /// metadata changes.
    ///
    /// # Errors
    /// Returns an error if this build cannot decode the command, or if the command raises the feature level
    /// beyond what this build supports. In both cases, the state remains unchanged. If the command is already
    /// committed, the replica must then stop. Otherwise, it would diverge from replicas whose builds can apply
    /// the command.
    pub fn apply_encoded(&mut self, command: &[u8]) -> Result<(Bytes, MetadataDelta), MetadataError> {
        let command = match codec::decode_command(command) {
            // Leaders running older builds did not reject commands with forged feature levels, so the log may
            // contain some. No build has ever applied one.
            Err(error @ MetadataError::ForgedFeatureLevel { .. }) => {
                let version = self.image.version();
                let delta = MetadataDelta { from: version, to: version, changes: Vec::new() };
                return Ok((codec::encode_response(&Err(error.refusal())), delta));
            }
            command => command?,
        };
        let applied = self.apply(&command);
        if let Err(error @ MetadataError::UnknownFeatureLevel { .. }) = applied.result {
            return Err(error);
        }
        let result = applied.result.map_err(|error| error.refusal());
        Ok((codec::encode_response(&result), applied.delta))
    }

    /// Encodes the entire state with a version and a checksum. Equal states produce identical bytes.
    pub fn snapshot(&self) -> Bytes {
        codec::encode_snapshot(&self.image)
    }

    /// Restores the state from a snapshot.
    ///
    /// # Errors
    /// Returns an error if the snapshot is corrupt, inconsistent or written by a newer build. A snapshot is
    /// never restored partially, because a missing topic would look like a deleted one.
    pub fn restore(snapshot: &[u8]) -> Result<Self, MetadataError> {
        Ok(Self { image: codec::decode_snapshot(snapshot)? })
    }
}
