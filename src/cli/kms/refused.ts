import { readHex } from '../../lib/encoding/hex.js';
import { isJsonObject } from '../../lib/encoding/json-fields.js';
import { printable } from '../../lib/encoding/printable.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { readOrThrow } from '../../lib/errors/format-error.js';
import type { CommandResult } from '../command-result.js';
import { table } from '../table.js';
import type { AdminCall } from './admin-client.js';

type Fields = Readonly<Record<string, unknown>>;

/** `dstack kms refused`. @param appId beginning of an application id; "" for all */
export async function listRefused(call: AdminCall, appId: string): Promise<CommandResult> {
  const prefix = appId.trim().toLowerCase().replace(/^0x/, '');
  readOrThrow(
    () => readHex(prefix.padEnd(40, '0'), 20),
    (reason) => new CommandError('USAGE', `the application id ${reason}`),
  );
  const refused = objects((await call('ListRefusals'))['refusals']).filter((one) =>
    textOf(one['app_id']).startsWith(prefix),
  );
  const text = refused.flatMap((one) => [...describe(one), '']).slice(0, -1);
  return {
    text:
      text.length === 0
        ? [`No ${appId === '' ? 'machine' : 'such application'} was refused since the KMS started.`]
        : text,
    json: { refusals: refused },
  };
}

function describe(one: Fields): readonly string[] {
  const isKms = one['role'] === 'kms';
  const rows = [
    ['platform', one['platform']],
    ['compose hash', one['compose_hash']],
    ['OS image', one['os_image_hash']],
    ['device', one['device_id']],
    ...(isKms ? [['measurement', one['mr_aggregated']]] : []),
    ['refused', `${one['count']} times, last ${timeOf(one['last_at'])}, first ${timeOf(one['first_at'])}`],
    ...objects(one['reasons']).map(({ code, text }) => ['reason', `${textOf(text)} (${textOf(code)})`]),
  ];
  const changes = objects(one['to_register']);
  return [
    `${isKms ? 'KMS' : 'application'} ${textOf(one['app_id'])}`,
    ...table(rows.map((row) => row.map(textOf))),
    ...(changes.length === 0 ? ['  There is nothing to register: see the reasons in docs/reference/refusals.md.'] : []),
    ...(changes.length > 0 ? [isKms ? KMS_ADVICE : APP_ADVICE] : []),
    ...changes.flatMap(({ place, text }) => [`    in ${textOf(place)}:`, `      ${textOf(text)}`]),
  ];
}

const APP_ADVICE =
  '  Compute both hashes from your app-compose.json and OS image. Only if they are the same, register:';
const KMS_ADVICE =
  '  Compute the measurement from image and compose file (docs/reference/kms-by-hand.md). If it is the same, register yours:';

function objects(value: unknown): readonly Fields[] {
  return Array.isArray(value) ? value.filter(isJsonObject) : [];
}

/** A policy service writes the text of its reasons. */
function textOf(value: unknown): string {
  return printable(String(value ?? ''));
}

function timeOf(seconds: unknown): string {
  return new Date(Number(seconds) * 1000).toISOString().replace('.000', '');
}
