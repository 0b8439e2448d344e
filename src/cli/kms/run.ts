import { existsSync, statSync } from 'node:fs';
import { hostname } from 'node:os';
import { delimiter, join } from 'node:path';
import { createKmsApp } from '../../app/kms/kms.ts';
import { noNewRoot } from '../../app/kms/onboard-mode.ts';
import type { ListenAddress } from '../../http/listen/listener.ts';
import { chooseSecp256k1 } from '../../lib/crypto/secp256k1-choice.ts';
import { changedKeys, type ConfigDocument, sourceOf } from '../../lib/config/config-files.ts';
import { type KmsConfig, parseKmsConfig, readKmsConfig } from '../../kms/config/kms-config.ts';
import { kmsConfigErrors } from '../../app/config-errors.ts';
import { configReload } from '../../daemon/config-reload.ts';
import { serve } from '../../daemon/serve.ts';
import { becomeService } from '../../daemon/service-process.ts';
import { startTracing } from '../../daemon/telemetry/tracing.ts';
import { keepHeapTrimmed } from '../../daemon/trim-heap.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { curlOf, isEveryAddress, placeOf, urlOf } from '../announcement.ts';
import { shellWord } from '../shell-word.ts';
import { wantsDevelopmentKms } from '../shared/admin/chosen-config.ts';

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
  keepHeapTrimmed();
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

/** Offers Bootstrap only to a KMS that may make a root. */
function onboardLines(config: KmsConfig, address: ListenAddress): string[] {
  const serving = `Serving Onboard over plain HTTP at ${placeOf(address)}`;
  if (config.join.length > 0)
    return [serving, 'This KMS has no keys yet. It gets them by itself from a KMS of core.join.'];
  const joining = 'To join a KMS that has them, open that address in a browser.';
  if (noNewRoot(config) !== null) return [serving, `This KMS has no keys yet, and makes none. ${joining}`];
  const domain = address.kind === 'tcp' && !isEveryAddress(address) ? address.host : hostname();
  return [
    serving,
    `This KMS has no keys yet. ${joining}`,
    'For a first KMS, make new root keys. "domain" must be the name under which applications will reach it:',
    `  ${curlOf(address, '/prpc/Onboard.Bootstrap?json')} -d ${shellWord(JSON.stringify({ domain }))}`,
    'On real hardware, verify the answer. Then let the KMS serve:',
    `  ${curlOf(address, '/finish')}`,
  ];
}

function servingLines({ admin: { socket } }: KmsConfig, address: ListenAddress): string[] {
  const dstack = ownCommand();
  return [
    `Serving the KMS over RA-TLS at ${placeOf(address, 'https')}`,
    'Applications get keys once the policy lists them. In another terminal, see whether the KMS is ready:',
    // The KMS also serves when it could not open that socket.
    dstack !== null && socket !== null && existsSync(socket)
      ? `  ${dstack} kms status --admin ${shellWord(`unix:${socket}`)}`
      : `  curl -k ${shellWord(`${urlOf(address, 'https')}/ready`)}`,
  ];
}

/** A clone puts no `dstack` on the search path, but its launcher is executable. */
function ownCommand(): string | null {
  const isInstalled = (process.env['PATH'] ?? '').split(delimiter).some((folder) => existsSync(join(folder, 'dstack')));
  if (isInstalled) return 'dstack';
  const [, script = ''] = process.argv;
  return script.endsWith('/bin/dstack.mjs') ? shellWord(script) : null;
}
