import { Admin, type Refusal } from '../../../gen/dstack/kms/v1/admin_pb.ts';
import { isoTime } from '../../attestation/verdict/claims.ts';
import { hex, readHex } from '../../lib/encoding/hex.ts';
import { printable } from '../../lib/encoding/printable.ts';
import type { CommandResult } from '../command-result.ts';
import { readNamed } from '../run-command.ts';
import { table } from '../table.ts';
import type { AdminCall } from '../shared/admin/admin-client.ts';
import { sentJson, withFields } from '../shared/admin/prpc-messages.ts';

/** `dstack kms refused`. @param appId beginning of an application id; "" for all */
export async function listRefused(call: AdminCall, appId: string): Promise<CommandResult> {
  const prefix = appId.trim().toLowerCase().replace(/^0x/, '');
  readNamed('the application id', () => readHex(prefix.padEnd(40, '0'), 20));
  const { refusals } = withFields(await call(Admin.method.listRefusals), 'refusals');
  const refused = refusals.filter((one) => hex(one.appId).startsWith(prefix));
  const text = refused.flatMap((one) => [...describe(one), '']).slice(0, -1);
  return {
    text:
      text.length === 0
        ? [`No ${appId === '' ? 'machine' : 'such application'} was refused since the KMS started.`]
        : text,
    json: { refusals: refused.map(sentJson) },
    // A mistyped id must not pass for an application without trouble.
    status: prefix !== '' && refused.length === 0 ? 1 : 0,
  };
}

function describe(one: Refusal): readonly string[] {
  const isKms = one.role === 'kms';
  const rows = [
    ['platform', one.platform],
    ['compose hash', hex(one.composeHash)],
    ['OS image', hex(one.osImageHash)],
    ['device', hex(one.deviceId)],
    ...(isKms ? [['measurement', hex(one.mrAggregated)]] : []),
    ['refused', `${one.count} times, last ${isoTime(Number(one.lastAt))}, first ${isoTime(Number(one.firstAt))}`],
    ...one.reasons.map(({ code, text }) => ['reason', `${text} (${code})`]),
  ];
  const changes = one.toRegister;
  // A policy service writes the text of its reasons.
  return [
    `${isKms ? 'KMS' : 'application'} ${hex(one.appId)}`,
    ...table(rows.map((row) => row.map(printable))),
    ...(changes.length === 0 ? [NO_ADVICE] : []),
    ...(changes.length > 0 ? [isKms ? KMS_ADVICE : APP_ADVICE] : []),
    ...changes.flatMap(({ place, text }) => [`    in ${printable(place)}:`, `      ${printable(text)}`]),
  ];
}

const NO_ADVICE =
  '  No change of the policy is suggested from what this machine claims. docs/reference/refusals.md says what to do for each reason.';
const APP_ADVICE =
  '  Any stranger can be listed here. Compute both hashes from your app-compose.json and OS image, and register yours:';
const KMS_ADVICE =
  '  Compute the measurement from image and compose file (docs/reference/kms-by-hand.md). If it is the same, register yours:';
