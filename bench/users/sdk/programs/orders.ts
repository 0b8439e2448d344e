// What the benchmark and its programs say to each other. The programs may import only types from outside this folder.
import { createInterface } from 'node:readline';

/** Asks for the key of each name, or signs the bytes of a file some times. */
export type AgentOrder = { readonly names: readonly string[] } | { readonly file: string; readonly calls: number };

/** Posts the bytes of a file some times. Without a file, the requests are GETs. */
export interface EchoOrder {
  readonly file: string | null;
  readonly calls: number;
}

export type Way = 'verifying fetch' | 'mutualTls fetch' | 'fetch' | 'mutualTls' | 'node:https';

export interface Site {
  /** A server with a certificate that `/attestation` names. */
  readonly siteUrl: string;
  /** The CA of that certificate, in PEM. */
  readonly siteCa: string;
  /** A server of `mutualTls`. */
  readonly mutualUrl: string;
}

/** All but the id and those of `Site` are paths. */
export interface TlsSetUp extends Site {
  readonly appId: string;
  readonly agentSocket: string;
  readonly expectFile: string;
  readonly roots: readonly string[];
  readonly collateral: string;
  readonly knownMeasurements: string;
}

/** Answers each line of the input with the result of `carryOut`, and ends the process after the last one. */
export async function takeOrders<Order>(carryOut: (order: Order) => Promise<unknown>): Promise<never> {
  for await (const line of createInterface(process.stdin))
    process.stdout.write(`${JSON.stringify((await carryOut(JSON.parse(line) as Order)) ?? null)}\n`);
  process.exit();
}

/** The compiler cannot find the packages of the project that a program runs in. */
export const importPackage = <Module>(name: string): Promise<Module> => import(name) as Promise<Module>;
