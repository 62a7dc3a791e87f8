/** Lists of destinations and ports, as in `egress.allow` of instances, profiles and projects. */
import { hostNameError } from '../ingress/route-config.js';
import { type IpNetwork, isSameAddress, networkAddress, parseCidr } from '../values/address.js';
import type { ConfigMap } from '../values/config-map.js';
import { quote } from '../values/go-text.js';
import type { Check } from '../values/value-checks.js';

export const EGRESS_KEY = 'egress.allow';

export interface EgressRule {
  /**
   * A host name in lower case, an IPv4 address or subnet, or `@` and an instance of the same project. `*.example.com` stands for all names
   * below that domain, at any depth.
   */
  readonly name: string;
  readonly port: number;
}

export type EgressKind = 'name' | 'address' | 'instance';

/** In the list of a project, it lets instances name any instance. It allows nothing by itself, so no member lists a whole project. */
const ANY_INSTANCE = '@*';
const WEB_PORTS = [80, 443];
const ENTRIES_MAX = 200;

const entriesOf = (value: string): string[] => (value === 'none' ? [] : value.split(/[\s,]+/).filter((entry) => entry !== ''));

export const isWildcardName = (name: string): boolean => name.startsWith('*.');

export function egressKindOf(name: string): EgressKind {
  if (name.startsWith('@')) return 'instance';
  return /^[\d.]+(\/\d+)?$/.test(name) ? 'address' : 'name';
}

const subnetOf = (name: string): IpNetwork | undefined => parseCidr(name.includes('/') ? name : `${name}/32`);

function addressError(name: string): string | undefined {
  const subnet = subnetOf(name);
  if (subnet === undefined) return `${quote(name)} is not an IPv4 address or subnet`;
  const first = networkAddress(subnet);
  if (isSameAddress(first, subnet.address)) return undefined;
  return `${quote(name)} is not the start of its subnet. Write ${first.bytes.join('.')}/${subnet.prefixLength}`;
}

function instanceError(name: string): string | undefined {
  if (name === ANY_INSTANCE || /^@[a-z0-9][a-z0-9-]{0,62}$/i.test(name)) return undefined;
  return `${quote(name)} does not name an instance of the same project, as @db does`;
}

const NAME_ERRORS = { name: hostNameError, address: addressError, instance: instanceError };

/** @returns Its rules, or what is wrong with the text. */
function parseEntry(text: string): EgressRule[] | string {
  const [, host, digits] = /^([^/:]+|[\d.]+\/(?:0|[1-9]\d?))(?::(\d{1,5}))?$/.exec(text) ?? [];
  if (host === undefined)
    return `${quote(text)} is not NAME, an IPv4 address or subnet, or @INSTANCE, with an optional port such as in github.com:22`;
  const name = host.startsWith('@') ? host : host.toLowerCase().replace(/\.$|\/32$/, '');
  const ports = digits === undefined ? WEB_PORTS : [Number(digits)];
  if (name === 'none') return '"none" must be the whole value';
  if (ports.some((port) => port < 1 || port > 65_535)) return `The port of ${quote(text)} must be between 1 and 65535`;
  if (isWildcardName(name) && ports.some((port) => !WEB_PORTS.includes(port)))
    return `The wildcard ${quote(name)} works only with ports 80 and 443. List each name for port ${digits}`;
  return NAME_ERRORS[egressKindOf(name)](name) ?? ports.map((port) => ({ name, port }));
}

/** For the list of a project. */
export const egressCeilingError: Check = (value) => {
  const entries = entriesOf(value);
  if (entries.length > ENTRIES_MAX) return `The list can have at most ${ENTRIES_MAX} entries`;
  return entries.map(parseEntry).find((parsed) => typeof parsed === 'string');
};

/** For the list of an instance or a profile. */
export const egressListError: Check = (value) =>
  parseEgressList(value).some(({ name }) => name === ANY_INSTANCE)
    ? `Only the list of a project can have ${quote(ANY_INSTANCE)}. Name each instance`
    : egressCeilingError(value);

export const internalNamesError: Check = (value) =>
  parseEgressList(value).some(({ name }) => egressKindOf(name) === 'instance')
    ? 'An instance needs no exemption. Name it in "egress.allow" only'
    : egressCeilingError(value);

export const formatEgressRule = ({ name, port }: EgressRule): string => `${name}:${port}`;

const distinct = (rules: readonly EgressRule[]): EgressRule[] => [...new Map(rules.map((rule) => [formatEgressRule(rule), rule])).values()];

/** An invalid entry allows nothing. */
export function parseEgressList(value = ''): EgressRule[] {
  const parsed = entriesOf(value).flatMap<EgressRule | string>(parseEntry);
  return distinct(parsed.filter((rule) => typeof rule !== 'string'));
}

function coversSubnet(name: string, wanted: string): boolean {
  const outer = subnetOf(name);
  const inner = subnetOf(wanted);
  if (outer === undefined || inner === undefined || inner.prefixLength < outer.prefixLength) return false;
  return isSameAddress(networkAddress({ address: inner.address, prefixLength: outer.prefixLength }), outer.address);
}

/** An entry covers only its own kind: a subnet allows no name, and a name no address. */
export function coversEgressName(name: string, wanted: string): boolean {
  if (name === wanted) return true;
  if (isWildcardName(name)) return wanted.endsWith(name.slice(1));
  if (name === ANY_INSTANCE) return egressKindOf(wanted) === 'instance';
  return name.includes('/') && coversSubnet(name, wanted);
}

/** @param wanted Its name may be a wildcard or a subnet too. */
export const allowsEgress = (rules: readonly EgressRule[], wanted: EgressRule): boolean =>
  rules.some(({ name, port }) => port === wanted.port && coversEgressName(name, wanted.name));

/** What all of the lists allow. */
export const commonEgress = (lists: readonly (readonly EgressRule[])[]): EgressRule[] =>
  distinct(lists.flat().filter((rule) => lists.every((list) => allowsEgress(list, rule))));

/** What both lists allow. Undefined if neither the instance nor its project has one. */
export function effectiveEgress(instance: ConfigMap, project: ConfigMap): EgressRule[] | undefined {
  const lists = [instance[EGRESS_KEY], project[EGRESS_KEY]].filter(Boolean).map((value) => parseEgressList(value));
  return lists.length === 0 ? undefined : commonEgress(lists).filter(({ name }) => name !== ANY_INSTANCE);
}
