//! Deletes and damages the index files of keys, whether their nodes run or not. No answer may change.

use std::path::Path;
use std::time::Duration;

use highwater_storage::disk::Disk as _;
use tokio::time::timeout;

use crate::clients::Phase;
use crate::clients::mix::Problem;
use crate::clients::mix::stubs::stub::Stub;

/// What happens to a file. The variant names are part of the trace.
#[derive(Debug, Clone, Copy)]
enum Damage {
    Deleted,
    BitFlipped,
    CutShort,
    /// From some position on.
    Zeroed,
    /// By the bytes of another index file.
    Replaced,
    Unreadable,
}

pub(super) async fn inject(stub: &Stub<'_>) -> Result<(), Problem> {
    use Damage::{BitFlipped, CutShort, Deleted, Replaced, Unreadable, Zeroed};
    let (chance, machines) = (&stub.chance, stub.shared.console.machines.lock().clone());
    // With long gaps, files live until they are merged.
    let gap_ms_max = *chance.pick(&[500, 2000, 8000]);
    while stub.shared.is_loading() {
        let machine = chance.pick(&machines);
        let (disk, mut files) = (&machine.disk, machine.disk.files());
        files.retain(|path| path.ends_with(".keys"));
        if !files.is_empty() {
            let (path, other) = (chance.pick(&files), chance.pick(&files));
            let length = disk.read_cached(path).map_or(0, |bytes| bytes.len() as u64);
            let at = chance.below(length.max(1));
            let damage = *chance.pick(&[Deleted, BitFlipped, CutShort, Zeroed, Replaced, Unreadable]);
            let outcome = match damage {
                Deleted => disk.remove_file(Path::new(path)),
                BitFlipped => disk.flip_bit(path, at, chance.below(8) as u8),
                CutShort => disk.truncate(path, at),
                Zeroed => disk.overwrite(path, at, &vec![0; (length - at) as usize]),
                Replaced => disk.read_cached(other).and_then(|bytes| {
                    disk.truncate(path, 0)?;
                    disk.overwrite(path, 0, &bytes)
                }),
                Unreadable => {
                    disk.fail_read(path, at..length);
                    Ok(())
                }
            };
            stub.shared
                .trace
                .note(format_args!("fault: {path} of {} is {damage:?} at {at}: {outcome:?}", machine.name));
        }
        let _ = timeout(Duration::from_millis(chance.within(50..gap_ms_max)), stub.shared.reach(Phase::Settle))
            .await;
    }
    Ok(())
}
