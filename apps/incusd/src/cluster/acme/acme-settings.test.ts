import { expect, test } from '@jest/globals';
import { ServerConfigValues, validateServerConfig } from '@incus/api/server/server-config.js';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import { isGoodFor, orderOf } from './acme-settings.js';

const COMPLETE = { 'acme.domain': 'One.test, two.test', 'acme.email': 'a@b.test', 'acme.agree_tos': 'true' };
const order = (more: Readonly<Record<string, string>>): ReturnType<typeof orderOf> =>
  orderOf(new ServerConfigValues({ ...COMPLETE, ...more }), '/web');

test('an order has the domains, the proxy and the environment of the keys', () => {
  expect(order({ 'core.proxy_https': 'http://proxy.test', 'acme.provider.environment': 'A=1=2\n\n B= \n' })).toMatchObject({
    domains: ['one.test', 'two.test'],
    environment: { HTTPS_PROXY: 'http://proxy.test', A: '1=2', B: '' },
  });
});

test.each([
  [{ 'acme.agree_tos': '' }, 'acme.agree_tos=true'],
  [{ 'acme.email': '' }, 'acme.email'],
  [{ 'acme.challenge': 'DNS-01' }, 'needs acme.provider'],
  [{ 'acme.domain': '*.one.test' }, 'needs acme.challenge=DNS-01'],
  [{ 'acme.eab.kid': 'k' }, 'acme.eab.hmac'],
  [{ 'acme.provider.environment': 'A=1\nsecret' }, /^Entry 2 of acme.provider.environment is not NAME=VALUE$/],
])('%j gives no order, and the error names the key', (more, error) => {
  expect(() => order(more)).toThrow(error);
});

test.each(['https://one.test', 'one.test two.test', '../one', 'one.*.test', 'one.test,'])('the domain %j is refused', (domain) => {
  expect(() => validateServerConfig({ 'acme.domain': domain })).toThrow('Invalid domain');
});

test('a self-signed certificate is replaced, even if it names the domain', () => {
  const { certificate } = selfSignedCertificate({ commonName: 'one.test', usage: 'server', dnsNames: ['one.test'] });
  expect(isGoodFor(certificate, ['one.test'], Date.now())).toBe(false);
});
