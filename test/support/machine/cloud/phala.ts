// What Phala's `dstack-cloud` does in the project. Its stand-in asks for these steps whole, and runs no `gcloud`.
import type { Actions } from './control.ts';
import { DEFAULT_NETWORK, type Rule } from './firewall.ts';
import type { Google, NewInstance } from './google.ts';
import { PROJECT_ID } from './resources.ts';

/** `port` is as in `8090/tcp`. */
type PortRule = Pick<Rule, 'action' | 'sources'> & { readonly port: string };

const BUCKET = `${PROJECT_ID}-dstack`;
const tagOf = (instance: string): string => `fw-${instance}`;
const ruleName = (instance: string, action: Rule['action'], port: string): string =>
  [instance, action, ...port.split('/').toReversed()].join('-');

export function phalaActions(google: Google): Actions {
  const { storage, rules } = google;
  return {
    create: async (instance: Omit<NewInstance, 'network' | 'tags'>) => {
      const error = await google.create({ ...instance, network: DEFAULT_NETWORK, tags: [tagOf(instance.name)] });
      // The shared disk's upload and image stay behind, for a person to delete.
      const name = `${instance.name}-shared`;
      const disk = Buffer.from(JSON.stringify(instance.sharedDisk));
      if (!storage.buckets.has(BUCKET)) storage.createBucket(BUCKET, 'us-central1');
      storage.upload(`gs://${BUCKET}/${name}.tar.gz`, Buffer.alloc(0));
      storage.images.set(name, { name, createdAt: new Date(), features: [], disk });
      return error;
    },
    deleteSharedImage: (instance: string) => {
      if (storage.images.has(`${instance}-shared`)) storage.images.delete(`${instance}-shared`);
    },
    rules: (instance: string) => rules.all().filter(({ targetTags }) => targetTags.includes(tagOf(instance))),
    /** @returns false if the port has such a rule, which then keeps its sources */
    addRule: async (instance: string, { action, port, sources }: PortRule) => {
      const [name, targetTags] = [ruleName(instance, action, port), [tagOf(instance)]];
      await google.changeTags(instance, 'add', targetTags);
      if (rules.has(name)) return false;
      await google.createRule({
        name,
        network: DEFAULT_NETWORK,
        action,
        priority: action === 'deny' ? 900 : 1000,
        ports: [port.split('/').toReversed().join(':')],
        // The tool joins the sources with commas, and gcloud splits them again.
        sources: sources.join(',').split(','),
        targetTags,
      });
      return true;
    },
    removeRules: async (instance: string, port: string) => {
      for (const name of [ruleName(instance, 'allow', port), ruleName(instance, 'deny', port)])
        if (rules.has(name)) await google.deleteRule(name);
    },
  };
}
