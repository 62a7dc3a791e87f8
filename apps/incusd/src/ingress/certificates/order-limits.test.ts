import { expect, test } from '@jest/globals';
import type { OrderRecord } from '@incus/db/repositories/ingress/acme-orders.repository.js';
import { missingProviderText, NO_LEGO } from '@incus/drivers/acme/lego.js';
import { OrderLimits, pauseAskedIn } from './order-limits.js';

const [MINUTE, HOUR, WEEK] = [60_000, 3600_000, 7 * 24 * 3600_000];
const NOW = Date.parse('2030-01-01T00:00:00Z');
const CURRENT = { caUrl: 'https://acme-v02.api.letsencrypt.org/directory', settings: 'now' };
const [OPERATOR, TENANT, OTHER_TENANT] = [1, 2, 3];
const TENANTS = new Map([
  [TENANT, ['a.example.com', 'own.co.uk']],
  [OTHER_TENANT, ['b.example.com']],
]);
const problem = (text: string): string => `acme: error: 400 :: urn:ietf:params:acme:error:${text}`;

const order = (more: Partial<OrderRecord> = {}): OrderRecord => ({
  ...CURRENT,
  id: 1,
  host: 'example.com',
  projectId: OPERATOR,
  kind: 'new',
  atMs: NOW,
  state: 'failed',
  failures: 1,
  error: problem('dns :: none'),
  conditions: '',
  pauseMs: 0,
  ...more,
});
const many = (length: number, more: (index: number) => Partial<OrderRecord>): OrderRecord[] =>
  Array.from({ length }, (_, index) => order(more(index)));
const waitAfter = (orders: readonly OrderRecord[], asked: Partial<OrderRecord> = {}, current = CURRENT): number =>
  Math.max(0, new OrderLimits(orders, current, TENANTS).waitOf(order(asked)).untilMs - NOW);

test('failures back off from a minute to a day', () => {
  expect([1, 2, 3, 9].map((failures) => waitAfter([order({ failures })]))).toEqual([MINUTE, 10 * MINUTE, HOUR, 24 * HOUR]);
});

test.each([{ state: 'mended' }, { settings: 'before' }] as const)('%j ends the back-off, but not the limits of failures', (mended) => {
  expect([4, 5].map((count) => waitAfter(many(count, () => mended)))).toEqual([0, HOUR]);
  expect(waitAfter([order({ ...mended, failures: 500 })])).toBe(24 * HOUR);
});

test('attempts with wrong credentials do not delay the right ones', () => {
  expect(waitAfter(many(9, () => ({ settings: 'before', error: 'invalid token' })))).toBe(0);
});

test('attempts without lego count against no limit', () => {
  for (const error of [NO_LEGO, missingProviderText('cloudflare')])
    expect(waitAfter(many(200, () => ({ state: 'mended', error })))).toBe(0);
});

test('a tenant uses up only its own orders, and new hosts leave room for renewals', () => {
  const orders = many(30, (index) => ({ host: `h${index}.a.example.com`, projectId: TENANT }));
  expect([TENANT, OTHER_TENANT, OPERATOR].map((projectId) => waitAfter(orders, { projectId }))).toEqual([3 * HOUR, 0, 0]);
  const all = many(200, (index) => ({ host: `h${index}.org` }));
  expect([waitAfter(all), waitAfter(all, { kind: 'renewal' })]).toEqual([3 * HOUR, 0]);
});

test('a tenant gets a share of a shared domain, and all of its own', () => {
  const issued = (count: number, domain: string): OrderRecord[] =>
    many(count, (index) => ({ host: `h${index}.${domain}`, projectId: TENANT, state: 'issued', atMs: NOW - 3 * HOUR }));
  expect([TENANT, OTHER_TENANT].map((projectId) => waitAfter(issued(10, 'a.example.com'), { projectId }))).toEqual([WEEK - 3 * HOUR, 0]);
  expect([47, 48].map((count) => waitAfter(issued(count, 'own.co.uk'), { projectId: TENANT, host: 'own.co.uk' }))).toEqual([
    0,
    WEEK - 3 * HOUR,
  ]);
  expect(waitAfter(issued(48, 'own.co.uk'), { host: 'other.co.uk' })).toBe(0);
});

test("duplicates are limited at Let's Encrypt only", () => {
  const orders = many(5, () => ({ state: 'issued', kind: 'renewal' }));
  expect([waitAfter(orders), waitAfter(orders, {}, { ...CURRENT, caUrl: 'https://ca.test' })]).toEqual([WEEK, 0]);
});

test.each([
  ['rateLimited :: too many new orders (300) from this account, retry after 2030-01-01 02:00:00 UTC: see', [2 * HOUR, 2 * HOUR, 2 * HOUR]],
  ['rateLimited :: too many certificates already issued for "example.com". Retry after 2030-01-01T05:00:00Z', [5 * HOUR, 5 * HOUR, 0]],
  ['rateLimited :: Service busy; retry later.', [MINUTE, 0, 0]],
  ['rateLimited :: slow down', [HOUR, 0, 0]],
  [`unauthorized :: got "${problem('rateLimited :: too many new orders')}"`, [0, 0, 0]],
])('%s pauses host, domain and account for %j', (text, pauses) => {
  const refused = order({ state: 'mended', error: problem(text), pauseMs: pauseAskedIn(problem(text), NOW) });
  expect(['example.com', 'www.example.com', 'example.org'].map((host) => waitAfter([refused], { host }))).toEqual(pauses);
});
