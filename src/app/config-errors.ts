// Values that cannot be meant, but with which a service may have run before. It warns of them, and `config check` fails.
import { TCB_STATUSES } from '../attestation/dcap/tcb-status.ts';
import { readEnum } from '../lib/encoding/enum.ts';
import { readHost } from '../lib/encoding/host.ts';
import { FormatError, tryRead } from '../lib/errors/format-error.ts';
import type { AgentConfig } from '../guest-agent/config/agent-config.ts';
import { type ConfigDocument, sourceOf } from '../lib/config/config-files.ts';
import type { KmsConfig } from '../kms/config/kms-config.ts';
import { foldListeners } from '../kms/config/kms-listeners.ts';
import { valueAt } from '../lib/config/merge.ts';

export function kmsConfigErrors(config: KmsConfig, document: ConfigDocument): readonly string[] {
  const listeners = Object.entries({ rpc: config.rpc, 'core.onboard': config.onboard, 'core.admin': config.admin.tcp });
  const needs = (key: string, table: string, choice: string, word: string): string[] =>
    valueAt(document.value, `${table}.${key}`) && valueAt(document.value, `${table}.${choice}`) === undefined
      ? [`${table}.${key}: has no effect without ${choice} = "${word}"`]
      : [];
  const found = [
    ...listeners.flatMap(([table, listener]) =>
      refused(`${table}.address`, listener === null ? [] : [listener.address], (host) =>
        readHost(host, `${table}.port`),
      ),
    ),
    ...refused('core.reserved_names', config.reservedNames, readCertificateName),
    ...refused('core.attestation.urls.pccs', config.attestation.pccsUrls, checkHttpUrl),
    ...needs('seed_file', 'core.evidence', 'source', 'development'),
  ];
  return [...document.errors, ...found.map(foldListeners(document.value, sourceOf(document)).asWritten)];
}

export function agentConfigErrors({ core, external }: AgentConfig, document: ConfigDocument): readonly string[] {
  return [
    ...document.errors,
    ...refused('default.core.accepted_tcb_statuses', core.acceptedTcbStatuses, (word) => readEnum(word, TCB_STATUSES)),
    ...refused('external.tls_alt_names', external?.tlsAltNames ?? [], readCertificateName),
  ];
}

function refused(key: string, values: readonly string[], read: (text: string) => unknown): string[] {
  return values.flatMap((text, at) => {
    const result = tryRead(() => read(text));
    return result instanceof FormatError ? [`${key}${values.length > 1 ? `.${at}` : ''}: ${result.message}`] : [];
  });
}

function readCertificateName(name: string): string {
  return readHost(name.replace(/^\*\./, ''));
}

function checkHttpUrl(text: string): void {
  if (!/^https?:\/\//i.test(text) || !URL.canParse(text)) throw new FormatError('must be an http or https URL');
}
