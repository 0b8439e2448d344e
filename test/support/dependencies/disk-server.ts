// Serves the folder in its argument as a FUSE file system, on descriptor 3. Its parent's messages make it fail.
import * as fs from 'node:fs';
import { constants as system } from 'node:os';
import { promisify } from 'node:util';
import * as wire from '../native/fuse/wire.ts';

export type DiskState = 'well' | 'refusing' | 'silent' | 'slow';

const DEVICE = 3;
/** For each request. The kernel makes several for one system call, such as one for each part of a path. */
const SLOW_MS = 20;
const O_PATH = 0o10000000;
const OPCODE = { ...wire.OPCODE, UNLINK: 10, RENAME: 12, LINK: 13, CREATE: 35 };
const SET = { MODE: 1, SIZE: 8 };
const NOTHING = Buffer.alloc(0);

const root = fs.openSync(process.argv[2] ?? '', O_PATH);
/** A descriptor of each inode. It follows renames, and its number is the inode's node id. */
const inodes = new Map<bigint, number>();
const pathOf = (node: bigint, name = ''): string => `/proc/self/fd/${node === 1n ? root : node}${name && `/${name}`}`;
const child = ({ node, body }: wire.Request, offset: number): string => pathOf(node, wire.nameAt(body, offset));
const handle = ({ body }: wire.Request): number => Number(body.readBigUInt64LE(0));
const offsetOf = ({ body }: wire.Request): number => Number(body.readBigUInt64LE(8));

/** fuse_attr. */
function attributes(path: string): Buffer {
  const found = fs.statSync(path, { bigint: true });
  const body = Buffer.alloc(88);
  const times = [found.atimeNs, found.mtimeNs, found.ctimeNs];
  const long = [found.ino, found.size, found.blocks, ...times.map((ns) => ns / 10n ** 9n)];
  const short = [...times.map((ns) => ns % 10n ** 9n), found.mode, found.nlink, found.uid, found.gid];
  for (const [at, value] of long.entries()) body.writeBigUInt64LE(value, 8 * at);
  for (const [at, value] of short.entries()) body.writeUInt32LE(Number(value), 48 + 4 * at);
  return body;
}

function entry(path: string): Buffer {
  const { ino } = fs.statSync(path, { bigint: true });
  const node = inodes.get(ino) ?? fs.openSync(path, O_PATH);
  inodes.set(ino, node);
  return wire.entryReply(BigInt(node), attributes(path));
}

/** The folder need not be durable, and its disk may be busy. */
function opened(path: string, flags: number, mode?: number): Buffer {
  return wire.openReply(BigInt(fs.openSync(path, flags & ~(fs.constants.O_NOFOLLOW | fs.constants.O_SYNC), mode)));
}

/** The kernel takes ENOSYS as success for the requests that are missing here, such as FSYNC and FLUSH. */
const HANDLERS: Readonly<Record<number, (request: wire.Request) => Buffer | void>> = {
  [OPCODE.INIT]: () => wire.initReply(),
  [OPCODE.STATFS]: () => Buffer.alloc(80),
  [OPCODE.LOOKUP]: (request) => entry(child(request, 0)),
  [OPCODE.GETATTR]: ({ node }) => wire.attrReply(attributes(pathOf(node))),
  [OPCODE.SETATTR]: ({ node, body }) => {
    if (body.readUInt32LE(0) & SET.MODE) fs.chmodSync(pathOf(node), body.readUInt32LE(68));
    if (body.readUInt32LE(0) & SET.SIZE) fs.truncateSync(pathOf(node), Number(body.readBigUInt64LE(16)));
    return wire.attrReply(attributes(pathOf(node)));
  },
  [OPCODE.MKDIR]: (request) => {
    fs.mkdirSync(child(request, 8), request.body.readUInt32LE(0));
    return entry(child(request, 8));
  },
  [OPCODE.UNLINK]: (request) => fs.unlinkSync(child(request, 0)),
  [OPCODE.RMDIR]: (request) => fs.rmdirSync(child(request, 0)),
  [OPCODE.RENAME]: (request) => {
    const { body } = request;
    fs.renameSync(child(request, 8), pathOf(body.readBigUInt64LE(0), wire.nameAt(body, body.indexOf(0, 8) + 1)));
  },
  [OPCODE.LINK]: (request) => {
    fs.linkSync(fs.readlinkSync(pathOf(request.body.readBigUInt64LE(0))), child(request, 8));
    return entry(child(request, 8));
  },
  [OPCODE.CREATE]: (request) => {
    const file = opened(child(request, 16), request.body.readUInt32LE(0), request.body.readUInt32LE(4));
    return Buffer.concat([entry(child(request, 16)), file]);
  },
  [OPCODE.OPEN]: ({ node, body }) => opened(pathOf(node), body.readUInt32LE(0)),
  [OPCODE.READ]: (request) => {
    const data = Buffer.alloc(request.body.readUInt32LE(16));
    return data.subarray(0, fs.readSync(handle(request), data, 0, data.length, offsetOf(request)));
  },
  [OPCODE.WRITE]: (request) =>
    wire.writeReply(fs.writeSync(handle(request), request.body, 40, request.body.readUInt32LE(16), offsetOf(request))),
  [OPCODE.RELEASE]: (request) => fs.closeSync(handle(request)),
  [OPCODE.OPENDIR]: () => wire.openReply(0n),
  [OPCODE.READDIR]: (request) => {
    const all = fs.readdirSync(pathOf(request.node), { withFileTypes: true });
    const entries = all.map((each, at) => wire.directoryEntry(1n, at + 1, each.name, each.isDirectory()));
    let room = request.body.readUInt32LE(16);
    return Buffer.concat(entries.slice(offsetOf(request)).filter(({ length }) => (room -= length) >= 0));
  },
  [OPCODE.RELEASEDIR]: () => NOTHING,
};

function replyTo(request: wire.Request): Buffer {
  const handler = HANDLERS[request.opcode];
  if (handler === undefined) return wire.reply(request.unique, system.errno.ENOSYS);
  // A disk may refuse before this server has read INIT, and an error for that request would end the mount for good.
  if (state === 'refusing' && request.opcode !== OPCODE.INIT) return wire.reply(request.unique, system.errno.EIO);
  try {
    return wire.reply(request.unique, 0, handler(request) ?? NOTHING);
  } catch (error) {
    return wire.reply(request.unique, -((error as NodeJS.ErrnoException).errno ?? -system.errno.EIO));
  }
}

function answer(request: wire.Request): void {
  if (state === 'silent') held.push(request);
  else fs.write(DEVICE, replyTo(request), () => undefined);
}

let state: DiskState = 'well';
const held: wire.Request[] = [];

process.on('message', (next: DiskState) => {
  state = next;
  for (const request of held.splice(0)) answer(request);
  process.send?.(state);
});

const WITHOUT_REPLY: readonly number[] = [OPCODE.FORGET, OPCODE.BATCH_FORGET, OPCODE.INTERRUPT];
for (const buffer = Buffer.alloc(wire.REQUEST_BYTES); ;) {
  const read = promisify(fs.read)(DEVICE, buffer, 0, buffer.length, null);
  const { bytesRead } = await read.catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENODEV') throw error;
    return { bytesRead: 0 };
  });
  // The program has ended, and its mount with it.
  if (bytesRead === 0) break;
  const request = wire.parseRequest(Buffer.from(buffer.subarray(0, bytesRead)));
  if (WITHOUT_REPLY.includes(request.opcode)) continue;
  if ((state as DiskState) === 'slow') setTimeout(answer, SLOW_MS, request);
  else answer(request);
}
