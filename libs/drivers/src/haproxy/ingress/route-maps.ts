/**
 * Routes as HAProxy's maps. Unlike servers, maps can also be changed in old workers. A worker outlives an upgrade by up to a day,
 * so the fields keep their places.
 *
 * | Map | Key | Value, separated by bars |
 * |---|---|---|
 * | routes | `HOST/PATH/` | ID, number of targets, number of local targets, end of the wait, project, flags, protocol, port for plain HTTP, `whole` or `part` of the host |
 * | routes | `^HOST/PATH/` in lower case, if the host is `locked` | ID, `locked` or `open` |
 * | targets | `N.any.ID`, `N.own.ID`, `last.ID` | address, port, `instance` or `member` |
 * | targets | `options.ID` | path, redirect, allowed ranges, users, headers |
 * | targets | `trust.ID` | the ID of the backend that verifies the route's target |
 * | targets | `host.HOST`, if a route of it has a path | `locked` if one of its routes refuses some visitors, else `open` |
 * | targets | `account`, `order.HOST` | the thumbprint of the ACME account; that the cluster answers the challenges of the host |
 * | targets | `trial` | the secret from which the tokens of trials are made |
 * | direct | a host with one route, one local target and no options | address, port, `instance`, ID, project, `any` or `private` |
 */
import type { RuntimeCommand } from '../runtime-api.js';
import { DIRECT_MAP, FLAGS, ROUTES_MAP, TARGETS_MAP } from './config-words.js';
import { flagsOf, type Handling, isLocked, optionsText, PLAIN_HANDLING } from './route-handling.js';
import { trustId } from './target-trust.js';

export interface Target {
  /** What this member connects to itself, or the proxy of a different member. */
  readonly kind: 'instance' | 'member';
  readonly address: string;
  readonly port: number;
}

export interface ProxiedRoute {
  /** Hexadecimal. It names the counters, so no other project's route may ever have it. */
  readonly id: string;
  /** The host, and the path unless that is `/`. */
  readonly name: string;
  readonly projectId: number;
  readonly targets: readonly Target[];
  /** Without targets, requests wait until then. Milliseconds since 1970. */
  readonly waitsUntilMs: number;
  /** Is tried after the wait. */
  readonly lastResort: Target | undefined;
  readonly handling?: Handling;
}

/** The entries that belong to no route. */
export interface CommonEntries {
  /** Of the ACME account. */
  readonly thumbprint?: string | undefined;
  /** The hosts for which the cluster itself may be asked a challenge now. */
  readonly ordered?: readonly string[] | undefined;
  readonly trialSecret?: string | undefined;
}

type Entries = ReadonlyMap<string, string>;
export type RouteMaps = Readonly<Record<typeof ROUTES_MAP | typeof TARGETS_MAP | typeof DIRECT_MAP, Entries>>;

/** HAProxy's buffer has at least 32 kB. The longest valid options have about 17 kB, and are sent alone. */
const BYTES_PER_COMMAND = 12_000;
const ENTRY_BYTES_MAX = 24_000;

export const targetText = ({ address, port, kind }: Target): string => `${address}|${port}|${kind}`;

const hostOf = ({ name }: ProxiedRoute): string => name.split('/', 1)[0] ?? '';

/** @param all With each host, all of its routes. */
export function routeMaps(all: readonly ProxiedRoute[], { thumbprint, ordered = [], trialSecret }: CommonEntries): RouteMaps {
  const routes = new Map<string, string>();
  const places = new Map<string, string>(ordered.map((host) => [`order.${host}`, 'own']));
  if (thumbprint) places.set('account', thumbprint);
  if (trialSecret) places.set('trial', trialSecret);
  const direct = new Map<string, string>();
  const divided = new Set(all.filter(({ name }) => name.includes('/')).map(hostOf));
  const locked = new Set(all.filter((route) => divided.has(hostOf(route)) && isLocked(route.handling ?? PLAIN_HANDLING)).map(hostOf));
  for (const host of divided) places.set(`host.${host}`, locked.has(host) ? 'locked' : 'open');

  for (const route of all) {
    const { id, name, projectId, targets, waitsUntilMs, lastResort, handling = PLAIN_HANDLING } = route;
    const host = hostOf(route);
    const own = targets.filter(({ kind }) => kind === 'instance');
    const flags = flagsOf(handling, locked.has(host));
    const how = [flags, handling.protocol, handling.passthrough?.httpPort ?? 0, name === host ? 'whole' : 'part'];
    routes.set(`${name}/`, [id, targets.length, own.length, Math.ceil(waitsUntilMs / 1000), projectId, ...how].join('|'));
    const lockKey = `^${name.toLowerCase()}/`;
    if (locked.has(host) && !routes.get(lockKey)?.endsWith('locked'))
      routes.set(lockKey, `${id}|${isLocked(handling) ? 'locked' : 'open'}`);
    const hasScript = flags.includes(FLAGS.scripted) || flags.includes(FLAGS.changesResponse);
    const options = hasScript ? optionsText(handling, handling.prefix ?? name.slice(host.length)) : '';
    // HAProxy would refuse the entry, and all changes after it. Without it, only this route answers 503.
    if (hasScript && options.length <= ENTRY_BYTES_MAX) places.set(`options.${id}`, options);
    if (handling.trust !== undefined) places.set(`trust.${id}`, trustId(handling.trust));
    for (const [index, target] of targets.entries()) places.set(`${index}.any.${id}`, targetText(target));
    for (const [index, target] of own.entries()) places.set(`${index}.own.${id}`, targetText(target));
    if (lastResort !== undefined) places.set(`last.${id}`, targetText(lastResort));

    const hasOptions = handling.protocol !== 'http' || /[^-]/.test(flags.replace(FLAGS.privateVisitors, '').replace(FLAGS.servesPlain, ''));
    const isPlain = !host.startsWith('*') && !divided.has(host) && targets.length === 1 && !hasOptions;
    if (isPlain && own[0] !== undefined) direct.set(name, [targetText(own[0]), id, projectId, handling.visitors].join('|'));
  }
  return { [ROUTES_MAP]: routes, [TARGETS_MAP]: places, [DIRECT_MAP]: direct };
}

export const mapText = (entries: Iterable<readonly [string, string]>): string =>
  Array.from(entries, ([key, value]) => `${key} ${value}\n`).join('');

function payloadsOf(entries: readonly (readonly [string, string])[]): string[] {
  const payloads: string[] = [];
  for (const entry of entries) {
    const line = mapText([entry]);
    const last = payloads.at(-1);
    if (last === undefined || last.length + line.length > BYTES_PER_COMMAND) payloads.push(line);
    else payloads[payloads.length - 1] = last + line;
  }
  return payloads;
}

/** In an order in which every route has its targets and options, and every target its trust. */
export function mapChanges(before: RouteMaps, after: RouteMaps): RuntimeCommand[] {
  const commands: RuntimeCommand[] = [];
  for (const map of [TARGETS_MAP, ROUTES_MAP, DIRECT_MAP] as const) {
    const added: [string, string][] = [];
    for (const [key, value] of after[map]) {
      if (!before[map].has(key)) added.push([key, value]);
      else if (before[map].get(key) !== value) commands.push({ line: `set map ${map} ${key} ${value}`, discreetly: `set map ${map}` });
    }
    for (const payload of payloadsOf(added)) commands.push({ line: `add map ${map}`, payload, discreetly: `add map ${map}` });
  }
  for (const map of [DIRECT_MAP, ROUTES_MAP, TARGETS_MAP] as const)
    for (const key of [...before[map].keys()].reverse()) if (!after[map].has(key)) commands.push({ line: `del map ${map} ${key}` });
  return commands;
}
