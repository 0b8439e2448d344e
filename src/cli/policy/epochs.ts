import { isJsonObject } from '../../lib/encoding/json-fields.js';
import { CommandError } from '../../lib/errors/command-error.js';
import type { CommandResult } from '../command-result.js';
import { edit, type PolicyOptions, shownRoot, usage } from './command.js';
import type { PolicyDocument } from './document.js';

type AppOptions = PolicyOptions & { readonly appId: string };

export function stay(options: PolicyOptions): Promise<CommandResult> {
  const { appId, rootEpoch: named } = options;
  return edit(options, (policy) => {
    const { current, isPending, shown } = rootsOf(policy);
    const epoch = named ?? current;
    if (epoch > current) throw usage(`root epoch ${epoch} is later than the current one, ${current}`);
    const replaces = appId !== undefined && named !== undefined;
    const fields = (appId === undefined ? policy.apps() : [entryOf(policy, appId).path])
      .filter((entry) => isJsonObject(policy.get(entry)))
      .map((entry) => [...entry, 'rootEpoch'])
      .filter((field) => policy.get(field) === undefined || (replaces && policy.get(field) !== epoch));
    if (fields.length > 0 && named === undefined && current > 0 && !isPending)
      throw usage(
        `root epoch ${current} is active already, and the file does not say which root the guests booted under: give --root-epoch ${current - 1} if they have not moved, or else --root-epoch ${current}. If only some have moved, name each application with --app-id`,
      );
    for (const field of fields) policy.set(field, epoch);
    const notes = [`A stay on root epoch ${epoch} lasts until \`dstack policy move\` ends it.`];
    if (epoch < shown)
      notes.push(
        `A KMS that has left root epoch ${epoch} refuses this stay until you confirm it, and its usual address then shows that root again.`,
        `So first restart each guest or gateway that pins root epoch ${shown}, with kms_urls like https://root-${shown}.<name of the KMS>:<port>. \`dstack kms epochs\` names them.`,
        `Then run \`dstack kms epochs rollback --root-epoch ${epoch}\` on every replica. Restart the gateway after that, unless that root has leaked: no later gateway accepts its guests.`,
      );
    return notes;
  });
}

export function move(options: AppOptions): Promise<CommandResult> {
  return edit(options, (policy) => {
    const { path, rules } = entryOf(policy, options.appId);
    if (rules.rootEpoch === undefined) return [];
    const { current, shown: before } = rootsOf(policy);
    if (rules.rootEpoch < current - 1)
      throw refused(
        `this application stays on root epoch ${rules.rootEpoch}, and the file does not say which of the later roots its guests pin: name that one with \`dstack policy stay --app-id ${options.appId} --root-epoch <epoch>\``,
      );
    policy.set([...path, 'rootEpoch'], undefined);
    const { shown } = rootsOf(policy);
    if (rules.rootEpoch >= current) return ['This application gets the next root as soon as that is activated.'];
    const notes = [`The dstack guests of this application now boot only under root epoch ${current}.`];
    if (shown > before)
      notes.push(
        `This ends the last stay on root epoch ${before}. The usual address of the KMS now shows root epoch ${shown}, and only \`dstack kms epochs rollback\` undoes that.`,
        `If you have a gateway that pins a later root, restart it to end its trust in root epoch ${before}.`,
      );
    if (shown < current)
      notes.push(
        `Other applications stay on root epoch ${shown}, so this one needs kms_urls like https://root-${current}.<name of the KMS>:<port>.`,
      );
    return notes;
  });
}

/** One edit, so that no KMS sees the new epoch beside a version that the thief can pose as. */
export function leaked(options: AppOptions): Promise<CommandResult> {
  return edit(options, (policy) => {
    const { path, rules } = entryOf(policy, options.appId);
    const { currentAppEpoch: appEpoch, composeHashes, leak } = rules;
    if (rootsOf(policy).count === 0)
      throw refused(
        'a new app epoch needs the root in rootEpochs: register it as `dstack kms epochs` shows, and repeat this command',
      );
    // A hash of another length never matched, and would spoil the entry here.
    const versions = [...(leak?.composeHashes ?? []), ...composeHashes].filter((hash) => /^[0-9a-f]{64}$/.test(hash));
    policy.set([...path, 'composeHashes'], []);
    policy.set([...path, 'currentAppEpoch'], appEpoch + 1);
    policy.set([...path, 'leak'], { appEpoch, composeHashes: [...new Set(versions)] });
    return [
      `Run this command for every copy of the policy, so that all have the mark and app epoch ${appEpoch + 1}. Running instances keep the leaked keys, and none boots again: copy their data out first.`,
      'Allow a version that was never allowed before, replace and seal its secrets, and deploy it on a fresh disk.',
      'Warning: a guest image before dstack 0.6.4 cannot open sealed secrets after app epoch 0, so upgrade such an image.',
      `Before you seal, run \`dstack kms epochs --app-id ${options.appId}\` on every replica. It looks for such an image, and for versions and epochs that this mark misses.`,
    ];
  });
}

function rootsOf(policy: PolicyDocument) {
  const { parts, problems } = policy.review();
  if (parts.general === null) throw refused(`the file has a mistake: ${problems.join('; ')}`);
  const { currentRootEpoch: current, rootEpochs } = parts.general;
  return { current, count: rootEpochs.length, isPending: rootEpochs.length > current + 1, shown: shownRoot(parts) };
}

function entryOf(policy: PolicyDocument, appId: string) {
  const [path] = policy.apps(appId);
  if (path === undefined) throw refused(`the policy has no application ${appId}`);
  const { parts, problems } = policy.review();
  const rules = parts.apps?.get(appId) ?? problems.join('; ');
  if (typeof rules === 'string') throw refused(`the file has a mistake: ${rules}`);
  return { path, rules };
}

const refused = (reason: string): CommandError => new CommandError('REFUSED', `${reason}; nothing was changed`);
