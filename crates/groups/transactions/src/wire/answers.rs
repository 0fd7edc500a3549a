//! What a coordinator answers to another node. The bytes do not name the type of an answer, because its request does.

use highwater_types::TransactionNumber;
use prost::Message;

use super::transaction::TransactionMessage;
use super::{DecodeError, MarkersMessage, ProducerMessage};
use crate::{Ended, Listing, Producer, Transaction};

/// What a coordinator returns for a [`Request`](crate::Request). Each type of answer has its own fields of one message.
pub trait Answer: Sized + Send + 'static {
    /// Encodes the answer for the node that has asked.
    fn to_bytes(&self) -> Vec<u8>;

    /// Decodes the answer of another node.
    ///
    /// # Errors
    /// Returns an error if the bytes are not such an answer.
    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError>;
}

#[derive(Message)]
struct AnswerMessage {
    #[prost(message, required, tag = "1")]
    producer: ProducerMessage,
    #[prost(int32, tag = "2")]
    number: i32,
    #[prost(message, repeated, tag = "3")]
    transactions: Vec<TransactionMessage>,
    #[prost(bool, tag = "4")]
    is_connection_stale: bool,
    #[prost(message, repeated, tag = "5")]
    owed: Vec<MarkersMessage>,
}

impl Answer for () {
    fn to_bytes(&self) -> Vec<u8> {
        AnswerMessage::default().encode_to_vec()
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        AnswerMessage::decode(bytes)?;
        Ok(())
    }
}

impl Answer for Producer {
    fn to_bytes(&self) -> Vec<u8> {
        AnswerMessage { producer: ProducerMessage::new(*self), ..Default::default() }.encode_to_vec()
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        AnswerMessage::decode(bytes)?.producer.read()
    }
}

impl Answer for TransactionNumber {
    fn to_bytes(&self) -> Vec<u8> {
        AnswerMessage { number: self.0, ..Default::default() }.encode_to_vec()
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        Ok(Self(AnswerMessage::decode(bytes)?.number))
    }
}

impl Answer for Ended {
    fn to_bytes(&self) -> Vec<u8> {
        match self {
            Self::Next(producer) => producer.to_bytes(),
            Self::StaleConnection => {
                AnswerMessage { is_connection_stale: true, ..Default::default() }.encode_to_vec()
            }
        }
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let answer = AnswerMessage::decode(bytes)?;
        if answer.is_connection_stale {
            Ok(Self::StaleConnection)
        } else {
            answer.producer.read().map(Self::Next)
        }
    }
}

impl Answer for Transaction {
    fn to_bytes(&self) -> Vec<u8> {
        AnswerMessage { transactions: vec![TransactionMessage::new(self)], ..Default::default() }
            .encode_to_vec()
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        AnswerMessage::decode(bytes)?.transactions.pop().ok_or(DecodeError::MissingTransaction)?.read()
    }
}

impl Answer for Listing {
    fn to_bytes(&self) -> Vec<u8> {
        let transactions = self.transactions.iter().map(TransactionMessage::new).collect();
        let owed = self.owed.iter().map(MarkersMessage::new).collect();
        AnswerMessage { transactions, owed, ..Default::default() }.encode_to_vec()
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let AnswerMessage { transactions, owed, .. } = AnswerMessage::decode(bytes)?;
        Ok(Self {
            transactions: transactions.into_iter().map(TransactionMessage::read).collect::<Result<_, _>>()?,
            owed: owed.into_iter().map(MarkersMessage::read).collect::<Result<_, _>>()?,
        })
    }
}
