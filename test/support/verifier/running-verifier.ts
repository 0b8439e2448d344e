import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, createClient } from '@connectrpc/connect';
import { createConnectTransport } from '@connectrpc/connect-node';
import { Verifier } from '../../../gen/dstack/verifier/v1/verifier_pb.ts';
import type { VerifierOverrides } from '../../../src/app/verifier/services.ts';
import { startVerifier } from '../../../src/app/verifier/verifier.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { mergeDocuments } from '../../../src/lib/config/merge.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { parseVerifierConfig } from '../../../src/verifier/config/verifier-config.ts';
import { cleanups } from '../cleanups.ts';
import { clock, NOW, SEED } from '../development-kms.ts';

export interface TestVerifierOptions extends VerifierOverrides {
  /** Text of a `collateral_file`; null for none, and then `settings` must name services on loopback. */
  readonly collateral?: string | null;
  /** Content of the file `image.known_measurements`. */
  readonly measurements?: object;
  /** Further keys of the configuration file. */
  readonly settings?: object;
}

export interface TestVerifier {
  readonly url: string;
  /** Its folder, which has the image cache in `cache`. */
  readonly directory: string;
  readonly client: Client<typeof Verifier>;
  /** POSTs JSON, or a text as it is. */
  post(path: string, body: unknown): Promise<{ readonly status: number; readonly json: Record<string, unknown> }>;
  /** Also called after the test. */
  stop(graceMs?: number): Promise<void>;
}

let ofSeed: { readonly collateral: string; readonly roots: VerifierOverrides['roots'] & object } | undefined;

/**
 * Starts the Verifier service on loopback, without network access. By default it has the roots, collateral and clock of
 * the machines in development-kms.ts.
 */
export async function startTestVerifier(options: TestVerifierOptions = {}): Promise<TestVerifier> {
  ofSeed ??= { collateral: recordingJson(vendorAnswers(SEED, { now: NOW })), roots: developmentRoots(SEED) };
  const { collateral = ofSeed.collateral, measurements = {}, settings = {}, ...overrides } = options;
  const directory = mkdtempSync(join(tmpdir(), 'verifier-'));
  const written = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text);
    return join(directory, name);
  };
  const usual = {
    port: 0,
    image_cache_dir: join(directory, 'cache'),
    image_download_url: '',
    attestation: collateral === null ? {} : { collateral_file: written('collateral.json', collateral) },
    image: { known_measurements: written('images.json', JSON.stringify(measurements)) },
  };
  const config = parseVerifierConfig({ files: [], errors: [], value: mergeDocuments(usual, settings) });
  const listener = await startVerifier(config, { clock, roots: ofSeed.roots, ...overrides });
  const stop = async (graceMs = 0): Promise<void> => {
    await listener.stop(graceMs);
    rmSync(directory, { recursive: true, force: true });
  };
  cleanups.push(stop);
  const url = `http://127.0.0.1:${listener.address.kind === 'tcp' ? listener.address.port : 0}`;
  return {
    url,
    directory,
    client: createClient(Verifier, createConnectTransport({ baseUrl: url, httpVersion: '1.1' })),
    async post(path, body) {
      const response = await fetch(url + path, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: typeof body === 'string' ? body : JSON.stringify(body),
      });
      return { status: response.status, json: (await response.json()) as Record<string, unknown> };
    },
    stop,
  };
}
