//! The idle connections to unix sockets, which all clients and threads of a process take in turn.

use crate::caller::locked;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::os::unix::net::UnixStream;
use std::sync::Mutex;

/// An agent has 4,096 places for all its callers.
const MAX_IDLE: usize = 16;
/// Linux's flag for a descriptor that only names a file. On musl, the standard library drops it, so `connect` gives `None`.
const O_PATH: i32 = 0o10000000;

/// The newest is last.
static IDLE: Mutex<Vec<Idle>> = Mutex::new(Vec::new());

/// A path with its device and inode, because it may come to name the socket of another application.
pub(crate) type SocketFile = (String, u64, u64);

pub(crate) fn socket_file(path: &str) -> Option<SocketFile> {
    let found = cfg!(target_os = "linux").then(|| std::fs::metadata(path))?.ok()?;
    Some((path.to_owned(), found.dev(), found.ino()))
}

/// Connects through a descriptor, which no change of the path can redirect. No other connection may go to `keep`.
pub(crate) fn connect((path, device, inode): &SocketFile) -> Option<UnixStream> {
    let pinned = File::options().read(true).custom_flags(O_PATH).open(path).ok()?;
    pinned.metadata().ok().filter(|found| (found.dev(), found.ino()) == (*device, *inode))?;
    UnixStream::connect(format!("/proc/self/fd/{}", pinned.as_raw_fd())).ok()
}

struct Idle {
    file: SocketFile,
    /// After a fork, parent and child would read each other's answers.
    process: u32,
    stream: UnixStream,
}

/// An idle connection for one request alone.
pub(crate) fn take(file: &SocketFile) -> Option<UnixStream> {
    let process = std::process::id();
    let mut idle = locked(&IDLE);
    idle.retain(|each| each.process == process);
    while let Some(at) = idle.iter().rposition(|each| each.file == *file) {
        let Idle { stream, .. } = idle.remove(at);
        if is_quiet(&stream) {
            return Some(stream);
        }
    }
    None
}

/// Call it only after the whole answer.
pub(crate) fn keep(file: SocketFile, stream: UnixStream) {
    let mut idle = locked(&IDLE);
    if idle.len() == MAX_IDLE {
        idle.remove(0);
    }
    idle.push(Idle { file, process: std::process::id(), stream });
}

/// Is false if the agent has closed the connection, or has sent what nobody asked for.
fn is_quiet(mut stream: &UnixStream) -> bool {
    stream.set_nonblocking(true).is_ok()
        && stream.read(&mut [0]).is_err_and(|cause| cause.kind() == io::ErrorKind::WouldBlock)
        && stream.set_nonblocking(false).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(inode: u64) -> SocketFile {
        ("/a".to_owned(), 1, inode)
    }

    /// It is one test, because tests run at the same time and the connections belong to the process.
    #[test]
    fn gives_few_connections_each_to_one_thread_and_none_to_another_process() -> io::Result<()> {
        let mut agent_ends = Vec::new();
        for _ in 0..2 * MAX_IDLE {
            let (ours, agents) = UnixStream::pair()?;
            keep(file(1), ours);
            agent_ends.push(agents);
        }
        assert!(take(&file(2)).is_none());
        let threads: Vec<_> = (0..2 * MAX_IDLE).map(|_| std::thread::spawn(|| take(&file(1)))).collect();
        let taken: Vec<_> = threads.into_iter().filter_map(|thread| thread.join().ok()?).collect();
        assert_eq!(taken.len(), MAX_IDLE);

        let of_parent = |stream| Idle { file: file(1), process: std::process::id() + 1, stream };
        locked(&IDLE).extend(taken.into_iter().map(of_parent));
        assert!(take(&file(1)).is_none());
        assert!(locked(&IDLE).is_empty());
        Ok(())
    }
}
