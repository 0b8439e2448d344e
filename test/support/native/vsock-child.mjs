// Listens on vsock, which a preloaded library imitates, and serves every connection as selected by the first letter it
// sends; or connects. Follows messages of its parent, vsock-child.ts.
//   vsock-child.mjs <JSON of a VsockListenRequest>
import { createHash } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { loadNative } from '../../../dist/src/native/loader.js';
import { connectVsock, listenOnVsock } from '../../../dist/src/native/vsock.js';

const native = loadNative();
const held = [];
const connected = [];

function hashed(socket) {
  const hash = createHash('sha256');
  socket
    .on('data', (chunk) => hash.update(chunk))
    .on('end', () => socket.end(hash.digest('hex')))
    .resume();
}

const SERVE = {
  // Echoes everything, including the end.
  e: (socket) => socket.pipe(socket),
  // Sends the digest of everything received, after the end.
  h: hashed,
  // Reads nothing until told to, then does the same.
  w: (socket) => held.push(() => hashed(socket)),
  // Sends as many MiB as the next byte says, then ends. Ignores everything received.
  s: (socket) => socket.once('data', (count) => socket.end(Buffer.alloc(count[0] << 20, 0x5a))),
  // Sends the peer's address.
  p: (socket, peer) => socket.end(`${peer.cid}:${peer.port}`),
  // Destroys the connection at the next byte.
  d: (socket) => socket.once('data', () => socket.destroy()),
  // Reads nothing, writes a lot, and reports what happens.
  b: (socket) => {
    socket
      .on('error', (error) => process.send({ event: error.code }))
      .on('close', () => process.send({ event: 'close' }));
    socket.write(Buffer.alloc(8 << 20));
    connected.push(socket);
  },
  // Reports what happens, and writes a byte after the end.
  k: (socket) => {
    socket.on('end', () => {
      process.send({ event: 'end' });
      const write = () => socket.destroyed || (socket.write('x'), setImmediate(write));
      write();
    });
    socket
      .on('error', (error) => process.send({ event: error.code }))
      .on('close', () => process.send({ event: 'close' }))
      .resume();
  },
};

const server = listenOnVsock(native, JSON.parse(process.argv[2]), (socket, peer) => {
  socket.on('error', () => {}).resume();
  socket.once('data', (first) => {
    socket.pause();
    if (first.length > 1) socket.unshift(first.subarray(1));
    SERVE[String.fromCharCode(first[0])](socket, peer);
    if (!'wb'.includes(String.fromCharCode(first[0]))) socket.resume();
  });
});
process.send({ cid: server.cid, port: server.port });

const COMMANDS = {
  close: () => server.close().then(() => ({ closed: true })),
  release: () => held.splice(0).forEach((release) => release()),
  descriptors: () => ({ descriptors: readdirSync('/proc/self/fd').length }),
  leave: () => process.disconnect(),
  destroy: () => connected.splice(0).forEach((socket) => socket.destroy()),
  // Sends data and closes: the process ends as soon as Node has nothing left to do.
  push: async ({ request, text }) => {
    await server.close();
    const socket = await connectVsock(native, request);
    socket.end(text).destroySoon();
    process.disconnect();
  },
  // Connects, sends a text and returns the answer.
  connect: async ({ request, text }) => {
    const socket = await connectVsock(native, request);
    let answer = '';
    socket.setEncoding('latin1').on('data', (chunk) => (answer += chunk));
    socket.end(text);
    await new Promise((resolve) => socket.once('close', resolve));
    return { answer };
  },
};

process.on('message', async ({ command, ...rest }) => {
  const answer = await Promise.resolve(COMMANDS[command](rest)).catch((error) => ({
    failure: { code: error.code, message: error.message },
  }));
  if (process.connected) process.send({ command, ...answer });
});
