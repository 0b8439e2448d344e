/**
 * Interface of the native addon, one entry per file of native/src. Members are never optional and never undefined, so
 * that a missing one is always a mistake; the addon answers it with a TypeError naming the member. Paths are absolute.
 * Durations are milliseconds from 1 to 600 000. Byte values are copied before the call returns.
 */

/** notes/attestation.md section 1.1. */
export interface TsmQuoteRequest {
  /** Directory of one configfs-tsm entry. */
  readonly entryPath: string;
  /** 64 bytes. */
  readonly reportData: Uint8Array;
  /** Pause before another try while the device is busy; 30 tries in all. */
  readonly busyWaitMs: number;
  /** Pause between checks of the lock, and of the generation counter. */
  readonly pollIntervalMs: number;
  /** How long to wait for the generation counter to change. */
  readonly generationWaitMs: number;
  readonly deadlineMs: number;
}

/** notes/attestation.md sections 1.2 and 1.9. */
export interface DeviceReportRequest {
  readonly devicePath: string;
  /** 64 bytes. */
  readonly reportData: Uint8Array;
  readonly deadlineMs: number;
}

/** notes/attestation.md section 1.4. */
export interface ExtendRequest {
  /** RTMR 0 to 3; kernels let user space extend 2 and 3. */
  readonly index: number;
  /** SHA-384, 48 bytes. */
  readonly digest: Uint8Array;
  readonly deadlineMs: number;
}

export interface DeviceExtendRequest extends ExtendRequest {
  readonly devicePath: string;
}

export interface SysfsExtendRequest extends ExtendRequest {
  /** Holds one file `rtmr<index>:sha384` per register. */
  readonly directory: string;
}

/** notes/attestation.md section 1.6. */
export interface NsmDeviceRequest {
  readonly devicePath: string;
  /** CBOR, 1 to 4096 bytes. */
  readonly request: Uint8Array;
  readonly deadlineMs: number;
}

/** notes/gpu-evidence.md section 1.1. */
export interface NvmlRequest {
  /** libnvidia-ml.so.1; it stays loaded. */
  readonly libraryPath: string;
  /** 32 bytes. */
  readonly nonce: Uint8Array;
  /** No further GPU is asked after it. */
  readonly deadlineMs: number;
}

export interface NvmlGpu {
  /** NVML's number for it. */
  readonly architecture: number;
  /** 1 to 8192 bytes. */
  readonly report: Uint8Array;
  /** PEM, at most 5120 bytes. */
  readonly certificates: Uint8Array;
}

/** notes/attestation.md section 1.3. */
export interface QgsExchangeRequest extends VsockConnectRequest {
  /** Without the length in front, 1 to 16 384 bytes. */
  readonly message: Uint8Array;
}

/** notes/attestation.md section 1.5. */
export interface LockFileRequest {
  /** Created with mode 0600 when missing. */
  readonly path: string;
  readonly pollIntervalMs: number;
  readonly deadlineMs: number;
}

export interface FileLock {
  /** Gives the lock up; a second call does nothing. */
  release(): void;
}

/** notes/attestation.md section 1.7. */
export interface OpenTpmRequest {
  readonly devicePath: string;
  /** How long to wait for the device file, which serves one process at a time unless there is a resource manager. */
  readonly deadlineMs: number;
}

export interface TpmCommandRequest {
  /** A whole command, 10 to 4096 bytes. */
  readonly command: Uint8Array;
  readonly deadlineMs: number;
}

/** An open TPM device file. Objects loaded through it are visible through this file only. */
export interface TpmDevice {
  /**
   * The whole response, 10 to 4096 bytes; the caller checks its response code. One command at a time: DEVICE_BUSY for a
   * second one. After DEVICE_TIMEOUT the next command first waits for that one to end.
   */
  transceive(request: TpmCommandRequest): Promise<Uint8Array>;
  /** Waits for the running TPM command; a second call does nothing. */
  close(): Promise<null>;
}

/** notes/attestation.md section 1.9. */
export interface SnpExtendedReport {
  /** 1184 bytes. */
  readonly report: Uint8Array;
  /** The kernel's certificate table, empty when the host keeps none. The addon pads it with zeros to 16 384 bytes. */
  readonly certificates: Uint8Array;
}

/** Credentials of the connecting process at the time of connect(2). */
export interface PeerCredentials {
  /** 0 when the peer lives in a process namespace this one cannot see. */
  readonly pid: number;
  readonly uid: number;
  readonly gid: number;
}

/** unix(7). */
export interface DatagramRequest {
  /** Path of the socket, or zero and an abstract name: 1 to 107 bytes. */
  readonly address: Uint8Array;
  /** 1 to 4096 bytes. */
  readonly message: Uint8Array;
}

/** vsock(7). */
export interface VsockListenRequest {
  /** A context identifier this machine has, or 0xffffffff for any. */
  readonly cid: number;
  /** 1 to 0xffffffff; the last chooses any free port. */
  readonly port: number;
  /** Connections that may wait to be accepted, 1 to 65 535. */
  readonly backlog: number;
  /** Connections at any one time, 1 to 1 000 000; further ones are closed at once. */
  readonly maxConnections: number;
}

/** A listening vsock address. Freed by close(), or at the latest by the garbage collector. */
export interface VsockListener {
  readonly cid: number;
  /** The port actually bound. */
  readonly port: number;
  /**
   * Returns a unix socket that the caller then owns; callable once. It receives bytes when connections wait, and again
   * only after accept() has returned null. It ends when the last connection is gone after close().
   */
  takeBell(): number;
  /**
   * Takes a waiting connection, or returns null when there is none. `fd` is a unix socket that stands for the
   * connection; the caller owns it. After a failure `takeBell`'s socket receives nothing: call accept() again later.
   */
  accept(): { readonly fd: number; readonly cid: number; readonly port: number } | null;
  /** Frees the address before it returns; connections stay open. A second call does nothing. */
  close(): void;
}

/** vsock(7). */
export interface VsockConnectRequest {
  /** 2 is the host. */
  readonly cid: number;
  /** 1 to 0xffffffff. */
  readonly port: number;
  readonly deadlineMs: number;
}

/** The addon's functions. Failures are EvidenceSourceError; asynchronous operations run on the libuv thread pool. */
export interface NativeBinding {
  /** A TDX quote of 1021 bytes to 128 KiB. */
  tsmQuote(request: TsmQuoteRequest): Promise<Uint8Array>;
  /** A TDREPORT, 1024 bytes. */
  tdxReport(request: DeviceReportRequest): Promise<Uint8Array>;
  /** Extends an RTMR through `/dev/tdx_guest`. */
  tdxExtendRtmr(request: DeviceExtendRequest): Promise<null>;
  /** Extends an RTMR through sysfs. */
  sysfsExtendRtmr(request: SysfsExtendRequest): Promise<null>;
  /** The NSM's CBOR answer, 1 to 12 288 bytes. */
  nsmRequest(request: NsmDeviceRequest): Promise<Uint8Array>;
  /** Evidence of 1 to 64 GPUs; DEVICE_ABSENT without any in confidential mode. */
  nvmlEvidence(request: NvmlRequest): Promise<readonly NvmlGpu[]>;
  /** The quote generation service's answer without its length, 1 to 16 384 bytes. */
  qgsExchange(request: QgsExchangeRequest): Promise<Uint8Array>;
  /** Credentials of the peer of a connected unix socket. The caller keeps `fd`. */
  peerCredentials(request: { readonly fd: number }): PeerCredentials;
  /**
   * The address of a unix stream socket that another process has begun to listen on; "" for an abstract one.
   * DEVICE_FAILED for any other descriptor. The caller keeps `fd`.
   */
  inheritedListener(request: { readonly fd: number }): { readonly path: string };
  /** Sends one datagram to a unix socket; waits a second at most while the receiver's queue is full. */
  sendDatagram(request: DatagramRequest): void;
  /**
   * Starts getaddrinfo(3) for a name of 1 to 255 bytes, on a thread of its own. Returns a unix socket that the caller
   * owns. It gets one line and then ends: `OK` and the addresses with spaces between them, or a code such as `ENOTFOUND`.
   */
  lookUpName(request: { readonly name: Uint8Array }): number;
  /**
   * Starts a thread that copies a new pipe to `fd`, and repeats writes that fail. Returns the pipe's end for writing,
   * which does not block and which the caller owns, and the number of bytes that have been copied.
   */
  relayWrites(request: { readonly fd: number }): { readonly fd: number; written(): number };
  /** Excludes every process that locks the same file; DEVICE_BUSY when the deadline passes first. */
  lockFile(request: LockFileRequest): Promise<FileLock>;
  /**
   * Forbids core files of this process and its children. Only root can then attach to this process or read its memory.
   */
  forbidDumps(): void;
  /** malloc_trim(3); does nothing with another C library than glibc. */
  trimHeap(): void;
  /** Ends this process by _exit(2) after that time, from a thread of its own. */
  exitAfter(request: { readonly status: number; readonly delayMs: number }): void;
  /** execve(2) with the present environment; throws if that fails. Each argument in `argv` ends with NUL. */
  execute(request: { readonly path: string; readonly argv: Uint8Array }): void;
  openTpm(request: OpenTpmRequest): Promise<TpmDevice>;
  /** A report for VMPL 0 through `/dev/sev-guest`. The caller must compare it with `reportData`. */
  snpExtendedReport(request: DeviceReportRequest): Promise<SnpExtendedReport>;
  vsockListen(request: VsockListenRequest): VsockListener;
  /** Returns a unix socket that stands for the connection; the caller owns it. */
  vsockConnect(request: VsockConnectRequest): Promise<number>;
}
