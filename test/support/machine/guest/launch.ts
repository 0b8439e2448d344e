import { readFileSync } from 'node:fs';
import type { Host } from '../host.ts';

export const LAUNCH_FILE = '/opt/test/launch/launch.json';
/** Stands in for the host's API: the boot flow leaves `boot.error` and a newer `.sealed-env` here. */
export const TO_HOST = '/run/to-host';
/** A guest registers with this certificate until it is due for renewal. */
export const GATEWAY_CERTIFICATE = '/run/gateway-certificate.json';
/** Stands in for WireGuard: a guest has a tunnel while this file has the key that it registered. */
export const TUNNEL_KEY = '/run/tunnel-key';

/** What the hardware and the OS image of a guest know without the host's files. */
export interface Launch {
  readonly platform: 'tdx' | 'gcp-tdx';
  /** Hex. */
  readonly imageHash: string;
  /** Stands for the file that Google's firmware boots. */
  readonly kernelImage: string;
  /** A VM configuration whose measurement document says what the firmware measures; null for any values. */
  readonly measured: string | null;
  /** Hex. */
  readonly mrConfigId: string;
  readonly host: Host;
  /** Stands for the state of the vTPM, which stays with a machine when Google moves it. */
  readonly vtpm: string;
  /** How often Google had changed its firmware before this boot. */
  readonly firmware: number;
  /** Whose boot flow runs: that of dstack 0.5, or of the release that `npm test -- upstream` has recorded. */
  readonly release: '0.5' | 'tested';
  /** The image has this guest agent. For `upstream`, ours stands in with only the calls of that release. */
  readonly agent: 'upstream' | 'ours';
}

/** MRENCLAVE of the local key provider that hosts begin with. */
export const LOCAL_KEY_PROVIDER = '6b'.repeat(32);

export const kernelImageOf = (version: string): string => `unified kernel image ${version}`;

export const readLaunch = (): Launch => JSON.parse(readFileSync(LAUNCH_FILE, 'utf8')) as Launch;
