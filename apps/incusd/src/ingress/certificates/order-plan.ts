/** Which hosts need an ACME order. The leader and the status of routes both ask here. */
import { createHash } from 'node:crypto';
import { messageOf } from '@incus/base/fault.js';
import { memoized } from '@incus/base/memoized.js';
import { GRANTS_KEY, isPrivateName, parseDomains } from '@incus/api/ingress/domains.js';
import { coversHost, wildcardOf } from '@incus/api/ingress/route-config.js';
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { listOrders, type NewOrder, type OrderRecord } from '@incus/db/repositories/ingress/acme-orders.repository.js';
import type { RouteCertificateRecord } from '@incus/db/repositories/ingress/route-certificates.repository.js';
import { listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { Order } from '@incus/drivers/acme/lego.js';
import { sharedFact, SharedFacts, sharesFacts } from '@incus/db/store/shared-facts.js';
import { affectsOrders, domainsOf, orderOf, renewalMs } from '../../cluster/acme/acme-settings.js';
import { isValidAt, type RoutedHost } from './certificate-choice.js';
import { OrderLimits, type Wait } from './order-limits.js';

const UPLOAD_NOTICE_MS = 14 * 24 * 3600_000;

export interface DueOrder extends Pick<NewOrder, 'host' | 'kind' | 'settings'> {
  readonly need: 'order';
  readonly projectId: number;
  readonly project: string;
  readonly isTenant: boolean;
  readonly order: Order;
  readonly last: OrderRecord | undefined;
  readonly wait: Wait;
}

export type HostPlan = DueOrder | { readonly need: 'nothing' | 'private' | 'acme' } | { readonly need: 'change'; readonly problem: string };

/** Of the server keys that can mend a failed order. */
export function settingsDigest(config: ConfigMap): string {
  const keys = Object.entries(config).filter(([key]) => affectsOrders(key) && key !== 'acme.domain');
  return createHash('sha256').update(JSON.stringify(keys)).digest('hex').slice(0, 16);
}

/** An upload counts until shortly before its end, so that ACME can take over without a gap. */
function suffices(one: RouteCertificateRecord, caUrl: string, nowMs: number): boolean {
  if (one.source === 'upload') return isValidAt(one, nowMs) && nowMs < Math.max(renewalMs(one), one.expiresMs - UPLOAD_NOTICE_MS);
  return one.caUrl === caUrl && nowMs < renewalMs(one);
}

/** The moments at which a valid certificate may stop to suffice. */
export const renewalMoments = (one: RouteCertificateRecord): number[] => [renewalMs(one), one.expiresMs - UPLOAD_NOTICE_MS];

/** @returns A function that tells why a host gets no order. Its result is undefined if the host may need one. */
export function settledNeeds(keys: ConfigMap, nowMs: number): (host: RoutedHost) => 'nothing' | 'private' | 'acme' | undefined {
  const config = new ServerConfigValues(keys);
  const caUrl = config.text('acme.ca_url');
  const privateDomains = parseDomains(keys['ingress.private_domains']);
  return ({ host, candidates }) => {
    if (candidates.some((one) => suffices(one, caUrl, nowMs))) return 'nothing';
    if (isPrivateName(host, privateDomains)) return 'private';
    return config.bool('acme.agree_tos') ? undefined : 'acme';
  };
}

/** Reads all projects and orders, so only a host that needs an order asks. */
const orderRules = sharedFact((view: View, caUrl: string, settings: string) => {
  const restricted = listProjects(view).filter((project) => isRestrictedProject(project.config));
  const tenants = new Map(restricted.map((project) => [project.id, parseDomains(project.config[GRANTS_KEY])]));
  return { tenants, limits: new OrderLimits(listOrders(view, caUrl), { caUrl, settings }, tenants) };
});

/** @returns What is missing, if there can be no order. */
function orderTemplate(keys: ConfigMap, isWildcard: boolean): Order | string {
  if (isWildcard && !keys['acme.provider']) return 'A wildcard needs the challenge DNS-01: set acme.provider';
  try {
    return orderOf(new ServerConfigValues({ ...keys, 'acme.domain': '', ...(isWildcard && { 'acme.challenge': 'DNS-01' }) }), '');
  } catch (error) {
    return messageOf(error);
  }
}

/** By host. A host that waits for the order of its wildcard has the plan of that wildcard, which must be among `hosts`. */
export function planOrders(view: View, hosts: readonly RoutedHost[], nowMs: number): Map<string, HostPlan> {
  const keys = readServerConfig(view);
  const config = new ServerConfigValues(keys);
  const caUrl = config.text('acme.ca_url');
  const settings = settingsDigest(keys);
  const apiNames = domainsOf(config);
  const settledNeedOf = settledNeeds(keys, nowMs);
  const sharing = sharesFacts(view) ? view : new SharedFacts().over(view);
  const templateFor = memoized((isWildcard: boolean) => orderTemplate(keys, isWildcard));

  const planOf = (routed: RoutedHost): HostPlan => {
    const need = settledNeedOf(routed);
    if (need !== undefined) return { need };
    const { host, projectId, project, candidates } = routed;
    const { tenants, limits } = orderRules(sharing, caUrl, settings);
    const isTenant = tenants.has(projectId);
    if (isTenant && apiNames.some((name) => coversHost(host, name)))
      return { need: 'change', problem: 'The name belongs to the API of this server' };
    const template = templateFor(host.startsWith('*'));
    if (typeof template === 'string') return { need: 'change', problem: template };
    // By a CNAME in its own zone, a tenant could have lego write to any zone of the operator.
    const environment = { ...(isTenant && { LEGO_DISABLE_CNAME_SUPPORT: 'true' }), ...template.environment };
    const kind = candidates.some((one) => one.caUrl === caUrl && one.names.includes(host)) ? 'renewal' : 'new';
    const order = { ...template, domains: [host], environment };
    const wait = limits.waitOf({ host, projectId, kind });
    return { need: 'order', host, projectId, project, kind, settings, isTenant, order, last: limits.lastOf(host), wait };
  };

  const plans = new Map(hosts.map((one) => [one.host, planOf(one)]));
  for (const { host, served } of hosts) {
    const wildcard = plans.get(wildcardOf(host));
    if (plans.get(host)?.need !== 'order' || wildcard?.need !== 'order') continue;
    // Otherwise one failed renewal of a wildcard would use up the orders of its domain.
    const hasTime = served?.caUrl === caUrl && served.names.includes(wildcard.host) && nowMs < (renewalMs(served) + served.expiresMs) / 2;
    if (hasTime || isFirstAttempt(wildcard, nowMs)) plans.set(host, wildcard);
  }
  return plans;
}

const isFirstAttempt = ({ last, wait }: DueOrder, nowMs: number): boolean =>
  last === undefined || last.state === 'issued' ? wait.untilMs <= nowMs : last.state === 'running' && last.failures === 1;
