import type { HandlerOptions, ListenerName } from '../handler-options.ts';
import { procedureName } from '../method.ts';
import { CATALOGUE } from './catalogue.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';

/** Longer paths are not searched. */
const MAX_PATH = 256;
/** How many other listeners a hint names. */
const MAX_OTHERS = 2;

/** The `v1` in other package names is not that version of the guest API. */
const NAMES_V1 = /(\/|guest\.?)v1[/.]|^\/prpc\/DstackGuest\./i;

const DESCRIPTIONS: Readonly<Record<ListenerName, string>> = {
  'guest-agent': "the guest agent's socket dstack.sock",
  limited: 'a socket of the guest agent with fewer rights',
  tappd: "the guest agent's older socket tappd.sock",
  worker: "the guest agent's external port",
  'guest-api': "the guest agent's port for its host",
  kms: 'the HTTPS port of a KMS that has finished onboarding',
  onboard: 'the HTTP port of a KMS that waits in Onboard mode',
  admin: "the KMS's admin API",
  'read-only': "the KMS's read-only port",
  health: "the KMS's health port",
  verifier: 'the Verifier',
};

/** For every request without TLS on the port that Onboard had. */
export const ONBOARDING_IS_OVER = diagnosed(
  'This KMS has finished onboarding, so Onboard.Bootstrap and /finish are gone',
  'ONBOARDING_OVER',
);

/** The way on, for a call that the same process serves in its other state or to its operator. */
const NEXT_STEPS: Readonly<Partial<Record<`${ListenerName} to ${ListenerName}`, string>>> = {
  'kms to onboard': diagnosed('This KMS has finished onboarding', 'ONBOARDING_OVER'),
  'onboard to kms': 'Finish the setup of this one on the page at /, but never bootstrap a KMS that had keys before.',
  'kms to admin': 'Its socket is core.admin.socket.',
};

/** One way to make a call. */
interface Route {
  readonly listener: ListenerName;
  /** Full name of the service; null for a plain URL. */
  readonly service: string | null;
  readonly name: string;
  /** Verb and path; null for a method without a prpc path. */
  readonly request: string | null;
}

export interface Hint {
  /** ASCII sentences without markup. No part of the request is in them. */
  readonly text: string;
  /** Some listener has a call of that name. */
  readonly known: boolean;
}

/**
 * Tells a request that reached no method which listener it is on, and where its call is (spec/api.md section 4.1). The
 * index is built for the first such request.
 */
export class RouteHints {
  readonly #listener: ListenerName;
  readonly #options: HandlerOptions;
  #index: { readonly own: readonly Route[]; readonly byName: ReadonlyMap<string, readonly Route[]> } | null = null;

  constructor(listener: ListenerName, options: HandlerOptions) {
    this.#listener = listener;
    this.#options = options;
  }

  /** @param generated the caller speaks Connect or gRPC, and so needs a procedure in place of a path */
  find(path: string, generated = false): Hint {
    const here = this.#listener;
    if (this.#index === null) {
      const own = ownRoutes(here, this.#options);
      this.#index = { own, byName: Map.groupBy([...own, ...otherRoutes(here)], ({ name }) => folded(name)) };
    }
    const segments = path.length > MAX_PATH ? [] : path.toLowerCase().split('/').filter(Boolean);
    const words = segments.flatMap((segment) => segment.split('.'));
    const { own, byName } = this.#index;
    const named = byName.get(folded(segments.at(-1))) ?? byName.get(folded(words.at(-1))) ?? [];
    // No other API derives the keys of /v1, on any listener.
    const ofV1 = named.filter(({ service }) => service?.startsWith('dstack.guest.v1.'));
    const found = ofV1.length > 0 && NAMES_V1.test(path) ? ofV1 : named;
    const intro = `This is ${DESCRIPTIONS[here]}.`;
    if (found.length === 0) return { text: `${intro} It serves ${overview(own, generated)}.`, known: false };

    const on = (listener: ListenerName): string =>
      spelled(
        found.filter((route) => route.listener === listener),
        segments,
        generated,
      );
    const isHere = found[0]?.listener === here;
    const ofNamedService = found.filter(({ service }) => service?.toLowerCase().endsWith(`.${words.at(-2)}`));
    const meant = new Set((ofNamedService.length > 0 ? ofNamedService : found).map(({ listener }) => listener));
    const sentences = (meant.has(here) ? [] : [...meant].slice(0, MAX_OTHERS)).flatMap((other) => [
      `${on(other)} is on ${DESCRIPTIONS[other]}.`,
      NEXT_STEPS[`${here} to ${other}`] ?? [],
    ]);
    return { text: [intro, isHere ? `Here, use ${on(here)}.` : [], ...sentences].flat().join(' '), known: true };
  }
}

/** `GetKey`, `getkey` and `get_key` are one name. */
function folded(name = ''): string {
  return name.toLowerCase().replace(/[-_]/g, '');
}

/** One listener's routes of one name. The caller's version of the API is kept, because versions derive different keys. */
function spelled(routes: readonly Route[], segments: readonly string[], generated: boolean): string {
  const methods = routes.filter(({ service }) => service !== null);
  const version = segments.find((segment) => /^v\d$/.test(segment));
  const isMeant = ({ service, request }: Route): boolean =>
    version === undefined
      ? segments.some((segment) => segment.startsWith(service?.replace(/(?<=\.)\w+$/, '') ?? ''))
      : request?.includes(`/${version}/`) === true;
  const method = methods.find(isMeant) ?? methods[0];
  if (method !== undefined && (generated || method.request === null)) return `${method.service}/${method.name}`;
  const url = routes.find(({ service }) => service === null);
  return [url?.request ?? [], method?.request ?? []].flat().join(' or ');
}

/** The services of a listener, or one path for each of its calls. */
function overview(own: readonly Route[], generated: boolean): string {
  const services = new Set(own.flatMap(({ service }) => service ?? []));
  if (generated && services.size > 0) return [...services].join(', ');
  const calls = own.filter((route) => own.find(({ name }) => name === route.name) === route);
  return calls.flatMap(({ request }) => request?.split(' ')[1] ?? []).join(', ');
}

function ownRoutes(listener: ListenerName, { bindings, streams = [], prpc, plain, access }: HandlerOptions): Route[] {
  const methods = [...bindings, ...streams].flatMap(({ method }): Route[] => {
    if (access.get(procedureName(method))?.kind === 'closed') return [];
    const { name, parent } = method;
    const mounts = prpc.filter(
      ({ service, absent, removed }) => service === parent && !absent?.includes(name) && removed?.[name] === undefined,
    );
    if (mounts.length === 0) return [{ listener, service: parent.typeName, name, request: null }];
    return mounts.map(({ mount }) => methodRoute(listener, parent.typeName, mount, name));
  });
  const urls = plain.filter(({ procedure, withName }) => procedure !== 'plain/page' && withName !== true);
  return [...methods, ...urls.map(({ verb, path }) => urlRoute(listener, `${verb} ${path}`))];
}

function otherRoutes(here: ListenerName): Route[] {
  return CATALOGUE.filter(([listener]) => listener !== here).flatMap(([listener, service, mount, names]) =>
    names
      .split(',')
      .map((name) => (service === null ? urlRoute(listener, name) : methodRoute(listener, service, mount, name))),
  );
}

function methodRoute(listener: ListenerName, service: string, mount: string | null, name: string): Route {
  return { listener, service, name, request: mount === null ? null : `POST ${mount === '/' ? '' : mount}/${name}` };
}

function urlRoute(listener: ListenerName, request: string): Route {
  return { listener, service: null, name: request.slice(request.lastIndexOf('/') + 1), request };
}
