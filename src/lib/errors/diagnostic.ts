// A measured KMS can never change, while commands and pages do. So a message of the KMS says what has happened, and ends
// in a diagnostic such as `[ROOT_WENT_BACK root_epoch=0]`. The commands word the remedy (docs/spec/diagnostics.md).

/** The names of the facts of each code. A released code keeps its meaning and its facts. */
export const FACTS = {
  APP_EPOCH_NOT_NAMED: [],
  APP_EPOCH_WENT_BACK: ['app_id', 'app_epoch'],
  APP_STRANDED_BY_CONTRACT: [],
  APP_STRANDED_BY_FILE: [],
  APP_STRANDED_BY_SERVICE: [],
  BACKUP_MISSING: [],
  BACKUP_SETTING_CHANGED: [],
  CHAIN_CA_CHANGED: [],
  CHAIN_CA_NOT_PINNED: [],
  CHAIN_HEAD_UNREAD: [],
  CHAIN_LACKS_APP: ['root_epoch', 'app_epoch'],
  CHAIN_LACKS_KMS: ['root_epoch'],
  DATABASE_CERTIFICATE_ENDS: [],
  DEVICE_NOT_LISTED: ['device_id'],
  ENV_NOT_SEALED: [],
  FIRMWARE_OLD_UNDER_APP: [],
  FIRMWARE_OLD_UNDER_KMS: [],
  FIRST_ROOT_NOT_REGISTERED: [],
  HANDOVER_WINDOW_CLOSED: [],
  LEAK_FORGOTTEN: [],
  LEAK_KNOWN_TO_PEER: [],
  LEAK_NOT_CONFIRMED: [],
  LEAK_RECORD_MISSING: ['app_id', 'app_epoch', 'unused_app_epoch'],
  MORE_EPOCH_PROBLEMS: [],
  NEW_ROOT_NOT_VERIFIED: [],
  NEXT_ROOT_REGISTERED: ['root_epoch'],
  NEXT_ROOT_REGISTERED_AFTER_LEAK: ['root_epoch'],
  NEXT_ROOT_SERVED_AFTER_LEAK: ['root_epoch'],
  ONBOARDING_OVER: [],
  PEER_AHEAD_OF_POLICY: [],
  PEER_DIFFERS: [],
  PEER_LACKS_LATER_ROOT: [],
  PEER_LACKS_NEXT_ROOT: [],
  PEER_LOST_AUDIT_RECORDS: [],
  PEER_NOT_OF_THIS_ROOT: [],
  PEER_ON_LEAKED_ROOT: [],
  PEER_OTHER_APP_EPOCH: [],
  PEER_OTHER_HOLDERS: [],
  PEER_OTHER_LEAK: [],
  PEER_OTHER_ROOT: [],
  PEER_OTHER_ROOT_AFTER_LEAK: [],
  PEER_OTHER_ROOT_EPOCH: [],
  PEER_OTHER_ROOT_EPOCH_AFTER_LEAK: [],
  PEER_SERVED_NEXT_ROOT: ['url'],
  PEER_SERVES_MISSING_ROOT: [],
  PLATFORM_NOT_NAMED: [],
  POLICY_LACKS_HIGHEST_REVISION: ['revision'],
  POLICY_LACKS_REVISION: ['revision'],
  POLICY_SERVICE_WENT_BACK: [],
  RESTORE_AWAITED: [],
  RETENTION_CLOCK_UNCONFIRMED: [],
  ROOT_CONFLICT: [],
  ROOT_DAMAGED: [],
  ROOT_DIFFERS_AFTER_LEAK: [],
  ROOT_EPOCH_NOT_NAMED: [],
  ROOT_MISSING: [],
  ROOT_NOT_CHOSEN: [],
  ROOT_STILL_REGISTERED: ['root_epoch'],
  ROOT_WENT_BACK: ['root_epoch'],
  ROOT_WENT_BACK_TO_LEAK: [],
  SEALING_KEY_LEAKED: [],
  SEALING_KEY_SUPERSEDED: [],
  SIMULATED_ROOT_NOT_VERIFIED: [],
  SNP_MINIMUM_MISSING: [],
  STAY_NOT_CONFIRMED: ['root_epoch', 'served_root_epoch'],
} as const satisfies Record<string, readonly string[]>;

export type DiagnosticCode = keyof typeof FACTS;
export type Facts<Code extends DiagnosticCode, Value = string> = Readonly<Record<(typeof FACTS)[Code][number], Value>>;

/** As it was read, so a later KMS may have given it another code or more facts. */
export interface Diagnostic {
  readonly code: string;
  readonly facts: Record<string, string>;
}

/** Each code has an underscore, which no IPv6 address in brackets has. */
const WRITTEN = / \[([A-Z]+(?:_[A-Z0-9]+)+)((?: [a-z_]+=[\w.:/@%+-]*)*)\]/g;

/** Returns `text` with the diagnostic at its end. */
export function diagnosed<Code extends DiagnosticCode>(
  text: string,
  code: Code,
  ...[facts]: (typeof FACTS)[Code] extends readonly [] ? [] : [Facts<Code, string | number>]
): string {
  const written = Object.entries(facts ?? {}).map(([name, value]) => ` ${name}=${encoded(String(value))}`);
  return `${text} [${code}${written.join('')}]`;
}

/** The diagnostics of these texts in their order, each once. */
export function diagnosticsIn(...texts: readonly string[]): Diagnostic[] {
  const found = texts.flatMap((text) => [...text.matchAll(WRITTEN)]);
  return [...new Map(found.map(([whole, code = '', facts = '']) => [whole, read(code, facts)])).values()];
}

/** Replaces each diagnostic and the space before it, unless `replacement` gives null. */
export function replaceDiagnostics(text: string, replacement: (diagnostic: Diagnostic) => string | null): string {
  return text.replace(WRITTEN, (whole, code: string, facts: string) => replacement(read(code, facts)) ?? whole);
}

function encoded(value: string): string {
  return value.replace(/[^\w.:/@+-]+/g, (rest) => Buffer.from(rest).toString('hex').replace(/../g, '%$&'));
}

function decoded(value: string): string {
  return value.replace(/(?:%[0-9a-f]{2})+/gi, (rest) => Buffer.from(rest.replaceAll('%', ''), 'hex').toString());
}

function read(code: string, written: string): Diagnostic {
  const pairs = [...written.matchAll(/ (\w+)=(\S*)/g)].map(([, name = '', value = '']) => [name, decoded(value)]);
  return { code, facts: Object.fromEntries(pairs) };
}
