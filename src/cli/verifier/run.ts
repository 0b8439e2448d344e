import { writeFile } from 'node:fs/promises';
import { createVerifierServices, type VerifierOverrides } from '../../app/verifier/services.ts';
import { startVerifier } from '../../app/verifier/verifier.ts';
import { serve } from '../../daemon/serve.ts';
import { becomeService, type ServiceProcess } from '../../daemon/service-process.ts';
import { startTracing } from '../../daemon/telemetry/tracing.ts';
import type { Listener } from '../../http/listen/listener.ts';
import { mergeDocuments } from '../../lib/config/merge.ts';
import { readWholeFile } from '../../lib/files/read-file.ts';
import { parseVerifierConfig, readVerifierConfig, type VerifierConfig } from '../../verifier/config/verifier-config.ts';
import { upstreamVerify } from '../../verifier/handlers/upstream-verify.ts';
import { MAX_REQUEST_BYTES } from '../../verifier/handlers/verifier.ts';
import { curlOf, placeOf } from '../announcement.ts';

export interface VerifierOptions {
  /** Configuration, or missing for the default file or none. */
  readonly config?: string;
  /** Replaces the configured port, and leaves the address as it is. */
  readonly port?: number;
  /** Trusts the simulated hardware of `dstack dev`. */
  readonly dev: boolean;
  readonly logLevel: string;
}

/** Runs the Verifier service until it is stopped. */
export async function runVerifier(options: VerifierOptions): Promise<void> {
  const service = becomeService(options.logLevel);
  const { config, overrides } = await prepare(options, service);
  const stopTracing = await startTracing('dstack-verifier', service.log);
  let listener: Listener | undefined;
  await serve(service, {
    async start() {
      listener = await startVerifier(config, overrides);
      service.announce([
        `Serving the Verifier over plain HTTP at ${placeOf(listener.address)}`,
        'It authenticates no caller and signs no verdict, so keep it private.',
        'Programs post evidence to /prpc/Verify?json (docs/guides/verifier-service.md). See that it answers:',
        `  ${curlOf(listener.address, '/health')}`,
      ]);
    },
    async stop(graceMs) {
      if (listener !== undefined) await listener.stop(graceMs).finally(stopTracing);
    },
  });
}

/** Upstream's `--verify`: answers the request in a file. @returns `is_valid` */
export async function verifyOnce(path: string, options: VerifierOptions): Promise<boolean> {
  const { config, overrides } = await prepare(options, becomeService(options.logLevel));
  const request = await readWholeFile(path, MAX_REQUEST_BYTES);
  const services = createVerifierServices(config, overrides);
  try {
    await services.start();
    const { json } = await upstreamVerify('', request, services.judge, services.verdicts);
    process.stdout.write(`${JSON.stringify(json)}\n`);
    await writeFile(`${path}.verification.json`, JSON.stringify(json, null, 2));
    return json['is_valid'] === true;
  } finally {
    await services.close();
  }
}

async function prepare(
  { config, port, dev }: VerifierOptions,
  { log, metrics: processMetrics }: ServiceProcess,
): Promise<{
  readonly config: VerifierConfig;
  readonly overrides: VerifierOverrides;
}> {
  const document = readVerifierConfig(config ?? null, process.env);
  const { files, errors, variables } = document;
  log.info({ files, variables: variables.used }, `configuration: ${files.join(', ') || 'no file'}`);
  for (const error of errors) log.warn({}, `mistake in the configuration: ${error}`);
  if (variables.unused.length > 0) log.warn({ variables: variables.unused }, 'these variables name no setting');
  const simulated = dev ? (await import('./development-settings.ts')).developmentVerifier() : null;
  const settings = { ...simulated?.settings, ...(port === undefined ? {} : { port }) };
  return {
    config: parseVerifierConfig({ ...document, value: mergeDocuments(document.value, settings) }),
    overrides: { log, processMetrics, environment: process.env, gpuRoots: simulated?.gpuRoots ?? [] },
  };
}
