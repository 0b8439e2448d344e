import type { AbiValue, Call } from '../../kms/policy/chain/abi.ts';
import { quoted } from '../shell-word.ts';
import { isBlocked, type Transaction } from './transactions.ts';

/** Lines of a shell script that passes its arguments to `cast`, and stops at the first failure. */
export function castScript(transactions: readonly Transaction[], chainId: number): readonly string[] {
  const isDue = (transaction: Transaction): boolean => transaction.waitSeconds === 0 && !isBlocked(transaction);
  const last = transactions.findLast(isDue);
  const headings = transactions.map(headingOf);
  return transactions.flatMap((transaction, index) => {
    const { from, to, call, changes } = transaction;
    const command = `cast send "$@" --chain ${chainId}${from === null ? '' : ` --from ${from}`} ${to} ${words(call)}`;
    return [
      ...(headings[index - 1] === headings[index] ? [] : ['', headingOf(transaction)]),
      ...changes.map((change) => `#   for ${change}`),
      isDue(transaction) ? `${command}${transaction === last ? '' : ' &&'}` : `# ${command}`,
    ];
  });
}

function headingOf(transaction: Transaction): string {
  const { sender, waitSeconds, operation } = transaction;
  const waits = [
    ...(waitSeconds === 0 ? [] : [`${waitSeconds} s`]),
    ...(isBlocked(transaction) ? [`operation ${operation?.after}`] : []),
  ];
  const when = waits.length === 0 ? '' : `, after ${waits.join(' and ')} (or run this dstack command again then)`;
  return `# Sent by ${sender}${when}:`;
}

function words({ signature, args }: Call): string {
  // No function here takes both a tuple and an array.
  const [open, close] = signature.includes('((') ? '()' : '[]';
  const text = (value: AbiValue): string =>
    typeof value === 'object' ? `${open}${value.map(text).join(',')}${close}` : String(value);
  return [signature, ...args.map(text)].map((word) => (/^\w+$/.test(word) ? word : quoted(word))).join(' ');
}
