//! Conformance tests for Linux's own calls and their portable twins. Each test is compiled against both, so they also keep the
//! signatures equal.

macro_rules! conformance {
    ($system:ident) => {
        mod $system {
            use std::fs::{self, File};
            use std::io::{Read as _, Write as _};
            use std::net::{TcpListener, TcpStream};
            use std::os::fd::AsFd as _;
            use std::os::unix::net::{UnixListener, UnixStream};
            use std::os::unix::process::ExitStatusExt as _;
            use std::process::{Command, Stdio};
            use std::time::Duration;

            use highwater_harness::{soon, wait_for};
            use highwater_system::disk::is_device_failure;
            use highwater_system::os::{ProcessSignal, process_exists, $system as os};
            use memmap2::MmapOptions;
            use tokio::time::timeout;

            fn file_with(bytes: &[u8]) -> File {
                let mut file = tempfile::tempfile().unwrap();
                file.write_all(bytes).unwrap();
                file
            }

            #[test]
            fn a_mount_has_an_id_only_if_the_boot_has_one() {
                let directory = tempfile::tempdir().unwrap();
                let ids = || (os::boot_id().unwrap(), os::mount_id(directory.path()).unwrap());
                let (boot, mount) = ids();
                assert!(boot != "unknown" || mount.is_none(), "a reboot would go unnoticed");
                assert_eq!(ids(), (boot, mount));
            }

            #[test]
            fn allocation_and_early_writeback_leave_a_file_as_it_is() {
                let file = file_with(&[7; 8192]);
                os::allocate(&file, &(0..1 << 20)).unwrap();
                os::start_writeback(&file, &(0..8192)).unwrap();
                os::start_writeback(&file, &(0..0)).unwrap();
                file.sync_data().unwrap();
                assert_eq!(file.metadata().unwrap().len(), 8192);
            }

            #[test]
            fn a_file_that_is_open_twice_never_has_only_one_user() {
                let file = tempfile::NamedTempFile::new().unwrap();
                let _other = File::open(file.path()).unwrap();
                assert!(!os::is_only_user(file.as_file()));
                let alone = file_with(b"");
                assert!(os::can_count_users(&alone) || !os::is_only_user(&alone));
            }

            #[test]
            fn an_unreadable_page_is_an_error_and_not_a_signal() {
                let page_bytes = rustix::param::page_size();
                // More pages than one system call of the twin takes.
                let length = 600 * page_bytes;
                let file = file_with(&vec![7; length]);
                let memory = MmapOptions::new().len(2 * length).map_raw_read_only(&file).unwrap();
                os::populate(&memory, 1..length).unwrap();
                for range in [0..length + 1, length - 1..length + 1, length..2 * length] {
                    let error = os::populate(&memory, range).unwrap_err();
                    assert!(is_device_failure(&error), "{error}");
                }
            }

            #[test]
            fn a_read_of_the_page_cache_is_whole_or_left_to_the_caller() {
                let (file, mut out) = (file_with(b"high water"), [0; 5]);
                assert!(!os::read_page_cache(&file, &mut out, 5) || out == *b"water");
                assert!(!os::read_page_cache(&file, &mut out, 6));
            }

            #[test]
            fn the_process_and_its_machine_are_measured() {
                os::disable_huge_pages().unwrap();
                assert!((64 << 20..u64::MAX).contains(&os::memory_limit_bytes()));
                let usage = os::process_usage().unwrap();
                assert!((3..=usage.files_max).contains(&usage.files), "{usage:?}");
                assert!(usage.resident_bytes.is_none_or(|bytes| bytes > 0), "{usage:?}");
            }

            #[test]
            fn a_part_of_a_file_is_sent_or_left_to_the_caller() {
                let listener = TcpListener::bind("127.0.0.1:0").unwrap();
                let mut near = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
                let (mut far, _) = listener.accept().unwrap();
                let file = file_with(b"high water");
                os::cork(near.as_fd()).unwrap();
                let sent = os::send_from_file(near.as_fd(), file.as_fd(), 5, 5).unwrap();
                near.write_all(&b"water"[sent.unwrap_or(0)..]).unwrap();
                os::uncork(near.as_fd()).unwrap();
                let mut received = [0; 5];
                far.read_exact(&mut received).unwrap();
                assert_eq!(&received, b"water");
                assert_eq!(os::unacknowledged_for(far.as_fd()), Some(Duration::ZERO));
            }

            #[tokio::test]
            async fn a_closed_pipe_is_noticed_without_a_write() {
                let (pipe, reader) = tokio::net::unix::pipe::pipe().unwrap();
                pipe.writable().await.unwrap();
                assert!(timeout(Duration::ZERO, os::reader_gone(&pipe)).await.is_err());
                drop(reader);
                soon("the closed pipe is noticed", os::reader_gone(&pipe)).await.unwrap();
            }

            #[test]
            fn a_socket_works_in_a_directory_whose_path_is_too_long_for_it() {
                let parent = tempfile::tempdir().unwrap();
                let directory = parent.path().join("long".repeat(40));
                fs::create_dir(&directory).unwrap();
                let _listener =
                    os::with_short_path(&directory, |short| UnixListener::bind(short.join("socket"))).unwrap();
                assert!(directory.join("socket").exists());
                os::with_short_path(&directory, |short| UnixStream::connect(short.join("socket"))).unwrap();
            }

            #[test]
            fn the_holder_of_a_lock_is_paused_resumed_and_killed() {
                let lock = tempfile::NamedTempFile::new().unwrap();
                let mut holder =
                    Command::new("cat").stdin(Stdio::piped()).stdout(lock.reopen().unwrap()).spawn().unwrap();
                let pid = holder.id();
                let send = |signal| assert!(os::signal_holder(pid, lock.path(), signal).unwrap());
                send(ProcessSignal::Pause);
                wait_for("the process is paused", || os::is_paused(pid));
                send(ProcessSignal::Resume);
                wait_for("the process runs again", || !os::is_paused(pid));
                assert!(process_exists(pid));
                send(ProcessSignal::Kill);
                assert_eq!(holder.wait().unwrap().signal(), Some(libc::SIGKILL));
                assert!(!process_exists(pid) && os::is_paused(pid));
            }
        }
    };
}

#[cfg(target_os = "linux")]
conformance!(linux);
conformance!(portable);

#[cfg(target_os = "linux")]
#[test]
fn linux_reports_a_writeback_that_the_kernel_rejects() {
    let beyond_any_file = i64::MAX as u64..i64::MAX as u64 + 4096;
    let started =
        highwater_system::os::linux::start_writeback(&tempfile::tempfile().unwrap(), &beyond_any_file);
    assert_eq!(started, Err(rustix::io::Errno::INVAL));
}

#[test]
fn the_twin_refuses_to_allocate_more_than_is_free() {
    let error =
        highwater_system::os::portable::allocate(&tempfile::tempfile().unwrap(), &(0..u64::MAX)).unwrap_err();
    assert!(highwater_system::disk::is_no_space(&error), "{error}");
}
