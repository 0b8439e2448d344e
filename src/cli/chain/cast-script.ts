import type { AbiValue, Call } from '../../kms/policy/chain/abi.js';
import { quoted } from '../shell-word.js';
import type { Transaction } from './transactions.js';

/** Lines of a shell script that passes its arguments to `cast`, and stops at the first failure. */
export function castScript(transactions: readonly Transaction[], chainId: number): readonly string[] {
  const last = transactions.findLast(({ waitSeconds }) => waitSeconds === 0);
  return transactions.flatMap((transaction, index) => {
    const { from, sender, to, call, waitSeconds, inner } = transaction;
    const command = `cast send "$@" --chain ${chainId}${from === null ? '' : ` --from ${from}`} ${to} ${words(call)}`;
    const when = waitSeconds === 0 ? '' : `, after ${waitSeconds} s (or run this dstack command again then)`;
    return [
      ...(transactions[index - 1]?.sender === sender ? [] : ['', `# Sent by ${sender}${when}:`]),
      ...inner.map((step) => `#   for ${step.to} ${words(step.call)}`),
      waitSeconds > 0 ? `# ${command}` : `${command}${transaction === last ? '' : ' &&'}`,
    ];
  });
}

function words({ signature, args }: Call): string {
  // No function here takes both a tuple and an array.
  const [open, close] = signature.includes('((') ? '()' : '[]';
  const text = (value: AbiValue): string =>
    typeof value === 'object' ? `${open}${value.map(text).join(',')}${close}` : String(value);
  return [signature, ...args.map(text)].map((word) => (/^\w+$/.test(word) ? word : quoted(word))).join(' ');
}
