// What people and the world do beside the manual's commands. `safe-import` and `pass-delay` lead here too.
import { resolve } from 'node:path';
import { Argument, Command } from 'commander';
import { ask, main } from './control.ts';

const program = new Command('simulate');
const letter = (name: string, letters: string): Argument => new Argument(`<${name}>`).choices([...letters]);

function event(usage: string, description: string, action: string, map = (args: string[]): unknown[] => args): Command {
  const command = program.command(usage).description(description);
  return command.action(async () => {
    const answer = await ask<string | { key?: string; error?: string } | null>(action, ...map(command.args));
    if (typeof answer === 'object' && answer?.error !== undefined) throw new Error(answer.error);
    const text = typeof answer === 'string' ? answer : answer?.key;
    if (text) console.log(text);
  });
}

event(
  'deploy-contract',
  'deploy an empty DstackKms that your wallet owns, and print its address',
  'deployKms',
).addArgument(new Argument('<generation>', 'without epochs, or with').choices(['old', 'epochs']));
event('safe-import <file...>', "two of the Safe's owners approve and execute each file", 'safeImport', (files) =>
  files.map((file) => resolve(file)),
);
event('pass-delay', "let the timelock's delay pass, and finalize all blocks", 'passDelay');
event('finalize', 'wait until all blocks are finalized', 'finalize');
event('change-ca', 'a provider gets its certificate from another public CA', 'changeCa')
  .addArgument(letter('provider', 'abc'))
  .addArgument(letter('ca', 'abcd'));
event('forge-chain', "lead all providers' names to one server, which serves a copy of the chain", 'forge').addArgument(
  letter('ca', 'abcd'),
);
event('forge-call <contract> <signature> [value...]', 'call a function on that copy as the owner', 'forgeCall');
event('end-forgery', 'lead the names to the providers again', 'endForgery');
event('change-firmware', 'Google changes the firmware of all later boots; print the new PCR 0', 'changeFirmware');
event('pcr0', 'print the PCR 0 of the next boot', 'pcr0');
event('restart <instance>', 'restart a machine on its host, and print why it failed', 'restart');
event('move <instance>', 'restart a machine on another host, and print why it failed', 'moveToAnotherHost');
event('point <label> <instance>', 'point the name <label>.example.com at a machine', 'point');
event('use-tool', "switch to another `dstack-cloud`; with upstream's, you point all names", 'useTool').addArgument(
  new Argument('<tool>').choices(['phala', 'upstream']),
);
event('unpack-image <name>', 'put the folder of an OS image for GCP into your home', 'unpackImage');
event(
  'stranger <instance> [path]',
  "boot an instance's application on a stranger's TDX host, and print its key",
  'bootOnStrangersHost',
);
event('destroy <instance>', 'delete a machine with its disk', 'delete');
event('key <name> [path]', 'boot an instance or an enclave afresh, and print what GetKey gives there', 'keyOf');
event('log <name>', "print what an instance's containers or an enclave have logged", 'logOf');
event(
  'steal-keys <instance> <folder>',
  "copy a KMS's key directory, as a thief would",
  'stealKeys',
  ([name, folder]) => [name, resolve(folder ?? '')],
);

await main(async () => void (await program.parseAsync()));
