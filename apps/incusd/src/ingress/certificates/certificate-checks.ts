import type { RemedyAction } from '@incus/base/remedy.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { caDomains, isInDomain, parseDomains } from '@incus/api/ingress/domains.js';
import type { RouteCheck } from '@incus/api/ingress/route.js';
import { ingressSettings } from '@incus/api/ingress/settings.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { View } from '@incus/db/store/store.js';
import { isMissingProvider, NO_LEGO, PROVIDER_ADVICE } from '@incus/drivers/acme/lego.js';
import { link } from '../../core/access/caller.js';
import { isValidAt, type RoutedHost, hostsWithWildcards, presentChoice } from './certificate-choice.js';
import { caProblemIn, isLackOfLego } from './order-limits.js';
import { type DueOrder, type HostPlan, planOrders } from './order-plan.js';
import { isPassedThrough } from '../core/route-handling.js';
import type { RouteRows } from '../core/route-rows.js';

const WAITING: RouteCheck = { status: 'pending', message: 'The certificate is not issued yet' };
const PROXY_OFF: RouteCheck = { status: 'pending', message: 'Certificates are issued once the proxy is on' };
const PASSED: RouteCheck = { status: 'ok', message: 'TLS is passed through, so the backend has its own certificate' };
const TRUST: RemedyAction = { label: "Trust the cluster's CA on your clients", command: 'incus route ca' };
const ADD_DOMAIN: RemedyAction = { label: "To use the cluster's CA for this name, add it to ingress.private_domains and get the CA again" };
const ENABLE_ACME: RemedyAction = {
  label: "As an administrator, agree to the ACME CA's terms",
  command: 'incus config set acme.email=ADDRESS acme.agree_tos=true',
};

const timeOf = (ms: number): string => new Date(ms).toISOString().replace(/\.\d+/, '');
const commandIn = (project: string, ...words: string[]): string =>
  shellCommand('incus', 'route', 'certificate', ...words, '--project', project);
const uploadTo = (project: string): RemedyAction => ({
  label: 'Upload a certificate',
  command: commandIn(project, 'add', 'CERTIFICATE', 'KEY'),
});
const warning = (message: string, ...x_actions: RemedyAction[]): RouteCheck => ({ status: 'warning', message, x_actions });

/** @returns The check of each of these hosts. */
export function certificateChecks(view: View, rows: RouteRows, names: readonly string[], nowMs: number): (host: string) => RouteCheck {
  if (ingressSettings(readServerConfig(view)) === undefined) return () => PROXY_OFF;
  const hosts = hostsWithWildcards(rows, names, presentChoice(view, nowMs));
  const byName = new Map(hosts.map((one) => [one.host, one]));
  const plans = planOrders(view, hosts, nowMs);
  const domains = caDomains(parseDomains(readServerConfig(view)['ingress.private_domains']));
  return (name) => {
    if (isPassedThrough(rows.servedClaimsOf(name))) return PASSED;
    const host = byName.get(name);
    const plan = plans.get(name);
    const trust = domains.some((domain) => isInDomain(name, domain)) ? TRUST : ADD_DOMAIN;
    return host === undefined || plan === undefined ? WAITING : checkOf(host, plan, trust, nowMs);
  };
}

function checkOf({ served, candidates, project }: RoutedHost, plan: HostPlan, trust: RemedyAction, nowMs: number): RouteCheck {
  if (served === undefined || !isValidAt(served, nowMs)) return WAITING;
  const isOwn = served.source === 'cluster';
  const present = isOwn ? "Signed by the cluster's CA" : `Issued by ${served.issuer}, valid until ${timeOf(served.expiresMs)}`;
  if (plan.need === 'order') {
    const trouble = troubleOf(plan, nowMs);
    if (trouble !== '') return warning(`${present}. ${trouble}`, ...remediesOf(plan), uploadTo(project));
    return { status: isOwn ? 'pending' : 'ok', message: `${present}. A certificate of the ACME CA is being ordered` };
  }
  if (plan.need === 'change') return warning(`${present}. No certificate can be ordered. ${plan.problem}`, uploadTo(project));
  if (plan.need === 'nothing') return { status: 'ok', message: present };
  const remedies = plan.need === 'acme' ? [ENABLE_ACME, uploadTo(project)] : [uploadTo(project)];
  if (!isOwn) return warning(`${present}. Nothing renews it`, ...remedies);
  const expired = candidates.find(({ source, expiresMs }) => source === 'upload' && expiresMs <= nowMs);
  if (expired !== undefined) {
    const remove = { label: 'Remove it', command: commandIn(project, 'remove', expired.fingerprint.slice(0, 12)) };
    return warning(`${present}, because the uploaded certificate expired at ${timeOf(expired.expiresMs)}`, uploadTo(project), remove);
  }
  if (plan.need === 'private') return { status: 'ok', message: present, x_actions: [trust] };
  return warning(`${present}, which browsers do not trust by default`, ...remedies, trust);
}

/** Empty while the order runs, or is about to for the first time. */
function troubleOf({ last, wait, isTenant, settings }: DueOrder, nowMs: number): string {
  if (last?.state === 'running') return last.failures > 1 ? 'The last order failed. The next one is running' : '';
  const isWaiting = wait.untilMs > nowMs;
  const next = isWaiting
    ? `The next order starts at ${timeOf(wait.untilMs)}${wait.reason && `, because of ${wait.reason}`}`
    : 'The next order starts now';
  if (last === undefined || last.state === 'issued' || last.settings !== settings) return isWaiting ? next : '';
  // Other errors may name the operator's zones, files and servers.
  const cause =
    caProblemIn(last.error)?.replace(' :: ', ': ') ??
    (isTenant && !isLackOfLego(last.error) ? "the leader's log has the cause" : last.error);
  return `The last order failed: ${cause}. ${next}`;
}

function remediesOf({ host, project, order, last }: DueOrder): RemedyAction[] {
  if (last === undefined || last.state === 'issued') return [];
  if (last.error === NO_LEGO) return [{ label: 'Install lego on every member', command: 'apt install lego' }];
  if (isMissingProvider(last.error)) return [{ label: PROVIDER_ADVICE }];
  const first = order.challenge.type === 'http' ? 'Make port 80 of the host lead to the proxy' : 'Check the settings of the DNS provider';
  const request = { method: 'POST', url: link(project, 'x-route-orders'), body: { host } } as const;
  return [{ label: first }, { label: 'Order again', command: commandIn(project, 'retry', host), request }];
}
