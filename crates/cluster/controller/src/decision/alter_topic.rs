//! Decides whether a topic's settings can be changed.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_types::TopicId;
use highwater_types::topic_config::Setting;

use super::create_topic::{check_level, checked_value, settle_config};
use super::{Decision, Effect, queue_topic};
use crate::command::ConfigChange;
use crate::delta::MetadataChange;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::response::Outcome;
use crate::topic::TopicRecord;

pub(super) fn alter_configs(
    image: &MetadataImage,
    topic: TopicId,
    changes: &[ConfigChange],
) -> Result<Decision, MetadataError> {
    let current = image.topic(topic).ok_or(MetadataError::UnknownTopic { topic })?;
    let mut changed = TopicRecord::clone(current);
    let mut seen = BTreeSet::new();
    for change in changes {
        let setting = Setting::find(change.name())?;
        if !seen.insert(setting.name) {
            return Err(MetadataError::DuplicateSetting { name: setting.name.to_owned() });
        }
        match change {
            ConfigChange::Set { value, .. } => {
                let value = checked_value(image, setting, value)?;
                changed.overrides.insert(setting.name.to_owned(), value);
            }
            ConfigChange::Delete { .. } => {
                check_level(image, setting, None)?;
                changed.overrides.remove(setting.name);
            }
        }
    }
    if changed.overrides == current.overrides {
        return Ok(Decision::unchanged(Outcome::Done));
    }
    settle_config(image, &mut changed)?;
    if changed.config.is_keyed != current.config.is_keyed {
        return Err(MetadataError::KeyedIsFixed { name: current.name.clone() });
    }
    if let Some(queue) = image.hosts().queue_of_topic(topic) {
        queue_topic::check_order(image, queue, &changed)?;
    }
    Ok(Decision::change(
        Outcome::Done,
        Effect::Topic(Arc::new(changed)),
        MetadataChange::TopicConfigChanged(topic),
    ))
}
