//! Serves the attestation endpoint of the Rust SDK (endpoints.ts). The client `v0` is polled, and `v1` blocks.

use dstack_sdk::{AttestationEndpoint, DstackClient, DstackClientV1, EndpointResponse, PendingResponse};
use std::error::Error;
use std::future::Future;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::pin::Pin;
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::thread;

fn main() -> Result<(), Box<dyn Error>> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let (blocks, certificates): (_, Vec<&str>) = (words[0] == "v1", words[2..].iter().map(String::as_str).collect());
    let endpoint = if blocks {
        DstackClientV1::at(&words[1])?.attestation_endpoint(&certificates)?
    } else {
        DstackClient::at(&words[1])?.attestation_endpoint(&certificates)?
    };
    let listener = TcpListener::bind("127.0.0.1:0")?;
    println!("{}", listener.local_addr()?.port());
    for stream in listener.incoming() {
        let (stream, endpoint) = (stream?, endpoint.clone());
        thread::spawn(move || serve(stream, &endpoint, blocks));
    }
    Ok(())
}

fn serve(mut stream: TcpStream, endpoint: &AttestationEndpoint, blocks: bool) -> io::Result<()> {
    let head = BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let head = head.collect::<Vec<_>>().join(" ");
    let words: Vec<&str> = head.split(' ').collect();
    let query = words[1].split_once('?').unwrap_or_default().1;
    let pending = endpoint.respond(words[0], query, Some(stream.peer_addr()?.ip()));
    println!("asked");
    let Some(response) = (if blocks { Some(pending.wait()) } else { unless_hung_up(pending, stream.try_clone()?) })
    else {
        println!("left");
        return Ok(());
    };
    let headers: String = response.headers.iter().flat_map(|(name, value)| [name, ": ", value, "\r\n"]).collect();
    let (status, length) = (response.status, response.body.len());
    let body = if words[0] == "HEAD" { "" } else { &response.body };
    stream.write_all(format!("HTTP/1.0 {status} -\r\ncontent-length: {length}\r\n{headers}\r\n{body}").as_bytes())?;
    stream.shutdown(Shutdown::Write)
}

/// Sends true for a wake-up. The end of the connection sends false.
struct Events(mpsc::Sender<bool>);

impl Wake for Events {
    fn wake(self: Arc<Self>) {
        let _ = self.0.send(true);
    }
}

fn unless_hung_up(mut pending: PendingResponse, mut stream: TcpStream) -> Option<EndpointResponse> {
    let (sender, events) = mpsc::channel();
    let waker = Waker::from(Arc::new(Events(sender.clone())));
    thread::spawn(move || (stream.read(&mut [0]), sender.send(false)));
    loop {
        match Pin::new(&mut pending).poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(response) => return Some(response),
            Poll::Pending => events.recv().ok().filter(|&is_woken| is_woken)?,
        };
    }
}
