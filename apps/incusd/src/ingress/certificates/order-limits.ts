/** When the next order of a host may start. The figures stay within https://letsencrypt.org/docs/rate-limits/. */
import { isInDomain } from '@incus/api/ingress/domains.js';
import type { NewOrder, OrderRecord } from '@incus/db/repositories/ingress/acme-orders.repository.js';
import { isMissingProvider, NO_LEGO } from '@incus/drivers/acme/lego.js';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const WEEK_MS = 7 * DAY_MS;
/** Three attempts in the first hour leave two for the user's corrections. Afterwards one a day, which the CA allows forever. */
const BACK_OFF_MS = [MINUTE_MS, 10 * MINUTE_MS, HOUR_MS, HOUR_MS, 2 * HOUR_MS, 4 * HOUR_MS, 8 * HOUR_MS, 12 * HOUR_MS];
/** The CA pauses a name after 1,152 failures in a row. Beyond this many, nothing shortens the back-off. */
const FAILURES_MAX = 500;
const LETS_ENCRYPT = '//acme-v02.api.letsencrypt.org';

export interface Wait {
  readonly untilMs: number;
  /** The limit, for the user. Empty for the back-off. */
  readonly reason: string;
}

type Asked = Pick<NewOrder, 'host' | 'projectId' | 'kind'>;

interface Limit {
  /** Orders with the same key count together. */
  readonly key: string;
  readonly count: number;
  readonly spanMs: number;
  readonly reason: string;
}

/** An estimate without the public suffix list. */
const registeredDomainOf = (host: string): string => /[^.]+\.(?:(?:ac|com?|edu|gov?|net?|org?)\.[a-z]{2}|[^.]+)$/.exec(host)?.[0] ?? host;

/** Such an order has not reached the CA, and its error names nothing of the operator. */
export const isLackOfLego = (error: string): boolean => error === NO_LEGO || isMissingProvider(error);

/** What the CA itself has said in an error of lego. */
export const caProblemIn = (error: string): string | undefined => /urn:ietf:params:acme:error:(\w+ :: .*?)(?:, url: .*)?$/.exec(error)?.[1];

/** lego does not show the header Retry-After, but Let's Encrypt repeats it in the text. */
export function pauseAskedIn(error: string, nowMs: number): number {
  // Only the first type counts: the rest may quote a reply of the tenant's own web server.
  if (caProblemIn(error)?.startsWith('rateLimited ') !== true) return 0;
  if (error.includes('Service busy')) return MINUTE_MS;
  const [, day, time] = /retry after (\d{4}-\d\d-\d\d)[T ](\d\d:\d\d:\d\d)/i.exec(error) ?? [];
  const askedMs = Date.parse(`${day}T${time}Z`) - nowMs;
  return Number.isNaN(askedMs) ? HOUR_MS : Math.min(Math.max(askedMs, MINUTE_MS), WEEK_MS);
}

export class OrderLimits {
  private readonly latest = new Map<string, OrderRecord>();
  private readonly times = new Map<string, number[]>();
  /** By host, by `domain NAME`, and for the `account`. */
  private readonly pauses = new Map<string, number>();

  /** @param orders Of this CA, the oldest first. @param tenants The domains of each restricted project. */
  constructor(
    orders: readonly OrderRecord[],
    private readonly current: Pick<NewOrder, 'caUrl' | 'settings'>,
    private readonly tenants: ReadonlyMap<number | null, readonly string[]>,
  ) {
    for (const order of orders) this.add(order);
    for (const times of this.times.values()) times.sort((a, b) => b - a);
  }

  lastOf(host: string): OrderRecord | undefined {
    return this.latest.get(host);
  }

  /** The longest of all waits. It may have passed. */
  waitOf(asked: Asked): Wait {
    const limits = [failureLimit(asked), ...this.orderLimits(asked), ...this.issueLimits(asked)];
    const scopes = [asked.host, 'account', ...(asked.kind === 'new' ? [`domain ${registeredDomainOf(asked.host)}`] : [])];
    const waits = [
      { untilMs: this.backOffEndMs(asked.host), reason: '' },
      ...limits.map(({ key, count, spanMs, reason }) => ({ untilMs: (this.times.get(key)?.[count - 1] ?? -spanMs) + spanMs, reason })),
      ...scopes.map((scope) => ({ untilMs: this.pauses.get(scope) ?? 0, reason: 'a rate limit of the CA' })),
    ];
    return waits.reduce((longest, wait) => (wait.untilMs > longest.untilMs ? wait : longest));
  }

  private add(order: OrderRecord): void {
    const { host, state, error, atMs, pauseMs } = order;
    this.latest.set(host, order);
    if (isLackOfLego(error)) return;
    // Wrong credentials of the DNS provider, for example, never reach the CA's validation.
    const isFailure = state !== 'issued' && (order.settings === this.current.settings || caProblemIn(error) !== undefined);
    const mayBeIssued = state === 'issued' || state === 'running';
    for (const { key } of [
      ...this.orderLimits(order),
      ...(isFailure ? [failureLimit(order)] : []),
      ...(mayBeIssued ? this.issueLimits(order) : []),
    ]) {
      if (!this.times.has(key)) this.times.set(key, []);
      this.times.get(key)?.push(atMs);
    }
    if (pauseMs > 0) this.pauses.set(pausedBy(order), atMs + pauseMs);
  }

  private backOffEndMs(host: string): number {
    const last = this.latest.get(host);
    if (last === undefined || last.state === 'issued') return 0;
    // A crash may have ended it.
    if (last.state === 'running' && last.failures < FAILURES_MAX) return last.atMs + MINUTE_MS;
    const isMended = last.state === 'mended' || last.settings !== this.current.settings;
    return isMended && last.failures < FAILURES_MAX ? 0 : last.atMs + (BACK_OFF_MS[last.failures - 1] ?? DAY_MS);
  }

  /** The account has 300 in 3 hours. Some stay for renewals, for unrestricted projects and for `acme.domain`. */
  private orderLimits({ projectId, kind }: Asked): Limit[] {
    const limit = (key: string, forNew: number, whose: string): Limit => {
      const count = kind === 'new' ? forNew : Math.round(forNew * 1.4);
      return { key, count, spanMs: 3 * HOUR_MS, reason: `the limit of ${count} orders in 3 hours for ${whose}` };
    };
    const all = limit('orders', 200, 'all projects');
    if (!this.tenants.has(projectId)) return [all];
    return [all, limit('orders of tenants', 120, 'all restricted projects'), limit(`orders of ${projectId}`, 30, 'this project')];
  }

  /** Not for other CAs: a private one may well issue a certificate each day. */
  private issueLimits({ host, projectId, kind }: Asked): Limit[] {
    if (!this.current.caUrl.includes(LETS_ENCRYPT)) return [];
    const limit = (key: string, count: number, whose: string): Limit => ({
      key,
      count,
      spanMs: WEEK_MS,
      reason: `the limit of ${count} certificates a week for ${whose}`,
    });
    const duplicates = limit(`host ${host}`, 5, 'one host');
    if (kind === 'renewal') return [duplicates];
    const domain = registeredDomainOf(host);
    const limits = [duplicates, limit(`domain ${domain}`, 48, domain)];
    const hasWholeDomain = (grants: readonly string[]): boolean => grants.some((granted) => isInDomain(domain, granted));
    const own = this.tenants.get(projectId);
    if (own === undefined || (hasWholeDomain(own) && !this.isShared(domain, projectId))) return limits;
    return [
      ...limits,
      limit(`tenants in ${domain}`, 40, `restricted projects in ${domain}`),
      limit(`${projectId} in ${domain}`, 10, `this project in ${domain}`),
    ];
  }

  private isShared(domain: string, projectId: number | null): boolean {
    return [...this.tenants].some(([id, grants]) => id !== projectId && grants.some((granted) => isInDomain(granted, domain)));
  }
}

const failureLimit = ({ host }: Asked): Limit => ({
  key: `failures of ${host}`,
  count: 5,
  spanMs: HOUR_MS,
  reason: 'the limit of 5 failures in an hour',
});

function pausedBy({ host, error }: OrderRecord): string {
  if (/too many (new )?(orders|registrations)/.test(error)) return 'account';
  const domain = /already issued for "([^"]+)"/.exec(error)?.[1];
  return domain === registeredDomainOf(host) ? `domain ${domain}` : host;
}
