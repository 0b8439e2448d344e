import { statSync } from 'node:fs';
import { createKmsApp } from '../../app/kms/kms.js';
import { chooseSecp256k1 } from '../../lib/crypto/secp256k1-choice.js';
import { changedKeys, type ConfigDocument, sourceOf } from '../../lib/config/config-files.js';
import { parseKmsConfig, readKmsConfig } from '../../kms/config/kms-config.js';
import { kmsConfigErrors } from '../../app/config-errors.js';
import { configReload } from '../../daemon/config-reload.js';
import { serve } from '../../daemon/serve.js';
import { becomeService } from '../../daemon/service-process.js';
import { startTracing } from '../../daemon/telemetry/tracing.js';
import { ConfigError } from '../../lib/errors/config-error.js';
import { onboardLines, servingLines } from './announcement.js';
import { wantsDevelopmentKms } from './chosen-config.js';

/**
 * Runs the KMS until it is stopped.
 * @param file configuration, or null for the default files
 */
export async function runKms(file: string | null, logLevel: string): Promise<void> {
  if (wantsDevelopmentKms(file))
    throw new ConfigError(
      'CONFIG_MISSING',
      'the KMS has no configuration: give a file with --config. dstack dev runs a KMS of its own, which `dstack kms status` shows',
    );
  const service = becomeService(logLevel);
  const { log, records, metrics: processMetrics } = service;
  const read = (): ConfigDocument => readKmsConfig(file);
  const check = (document: ConfigDocument) => parseKmsConfig(document.value, sourceOf(document), process.env);
  const started = read();
  log.info({ files: started.files }, `configuration: ${started.files.join(', ')}`);
  const reloadConfig = configReload({ log, started, read, check, live: {} });
  const config = check(started);
  await chooseSecp256k1({ isSimulated: config.evidence.source === 'development' });
  for (const mistake of kmsConfigErrors(config, started)) log.warn({}, `mistake in the configuration: ${mistake}`);
  const app = createKmsApp(config, {
    log,
    records,
    processMetrics,
    environment: process.env,
    reloadConfig,
    needRestart: changesSince(started, read),
    onListening: (life, address) =>
      service.announce((life === 'serving' ? servingLines : onboardLines)(config, address)),
  });
  const stopTracing = await startTracing('dstack-kms', log);
  await serve(service, {
    start: async () => void (await app.start()),
    stop: (graceMs) => app.stop(graceMs).finally(stopTracing),
    reload: () => void app.reload(),
    ended: app.ended,
  });
}

function changesSince(started: ConfigDocument, read: () => ConfigDocument): () => readonly string[] {
  let changed: readonly string[] = [];
  return () => {
    try {
      // A pipe can be read only once.
      if (started.files.every((file) => statSync(file).isFile())) changed = changedKeys(started.value, read().value);
    } catch {
      // A file that is gone or half edited takes no change back.
    }
    return changed;
  };
}
