import type { EndingKind } from '../../../src/lib/x509/ending.ts';
import type { Replica } from '../kms/replica.ts';
import { TlsClient } from '../tls-client.ts';

/** A KMS that depends on one thing which ends soon. */
export interface Scene {
  readonly kms: Replica;
  /** Rejects with the text of a refusal. */
  key(): Promise<unknown>;
  /** The text that has the thing's metric; by default that of the KMS. */
  metrics?(): Promise<string>;
  /** In the KMS's readiness before the end, and after it. */
  readonly before: RegExp;
  readonly after: RegExp;
  /** In the refusal of a key after the end; null where callers judge the date by their own clocks. */
  readonly refusal: RegExp | null;
  end(): unknown;
  renew(): unknown;
}

export type Row = readonly [kind: EndingKind, what: string, scene: () => Promise<Scene>];

export const [HOUR, DAY] = [3_600, 86_400];

export async function metricsOf({ port }: Replica): Promise<string> {
  const client = new TlsClient(port);
  return String((await client.get('/metrics').finally(() => client.close())).body);
}
