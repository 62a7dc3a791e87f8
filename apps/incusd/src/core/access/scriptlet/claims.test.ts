import { afterAll, beforeAll, expect, test } from '@jest/globals';
// Loaded ahead: Jest fails when the daemon imports this and jose at the same time.
import 'openid-client';
import { completeJoin, insertJoiningNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import { CompanyCertificate } from '../../../../../../test/fixtures/company-certificate.js';
import { DaemonSlice, type TlsClient } from '../../../../../../test/fixtures/daemon-slice.js';
import { MockIssuer } from '../../../../../../test/fixtures/mock-issuer.js';
import { oidcConfig } from '../../../../../../test/fixtures/provider-shapes.js';
import { RoleHolder } from '../../../../../../test/fixtures/role-holder.js';
import { ownVersion } from '../../../cluster/members/own-version.js';
import { MemberRouter } from '../../member/member-router.js';
import type { Caller } from '../caller.js';
import { FORWARDED } from '../forwarded.js';

const RULES = `def authorize(details, object, entitlement):
  if details.Protocol != "oidc":
    return details.Claims == {}
  return "email" not in details.Claims and "外部" not in details.Claims.get("realm", {}).get("roles", [])
`;
const STAFF = { realm: { roles: ['ops'] } };
const EXTERNAL = { realm: { roles: ['ops', '外部'] } };

const company = new CompanyCertificate();
const issuer = new MockIssuer(company.tls);
let slice: DaemonSlice;
let anybody: TlsClient;
beforeAll(async () => {
  process.env['SSL_CERT_FILE'] = company.file;
  await issuer.start();
  issuer.shape = { access: {}, id: {}, userinfo: {} };
  slice = await DaemonSlice.start();
  await slice.listen();
  await slice.ok('PATCH', '/1.0', { config: { ...oidcConfig(issuer.url), 'authorization.scriptlet': RULES } });
  const roles = [{ role: 'admin', type: 'server' }];
  await slice.ok('POST', '/1.0/x-auth/groups?x-allow-root=true', { name: 'all', members: ['claim/all'], roles });
  anybody = await slice.client('anybody');
});
afterAll(async () => {
  await slice.dispose();
  issuer.stop();
  company.remove();
});

const ask = (client: TlsClient, headers: Readonly<Record<string, string>>) =>
  slice.askTls(client, 'GET', '/1.0/profiles/default', undefined, headers);
const bearer = (claims: object) => ({ authorization: `Bearer ${issuer.jwt({ groups: ['all'], ...claims })}` });

test('the scriptlet sees the claims of a login, and none that a client names in a header', async () => {
  expect((await ask(anybody, bearer(STAFF))).error).toBe('');
  const named = { [FORWARDED.claims]: JSON.stringify(STAFF) };
  expect((await ask(anybody, { ...bearer(EXTERNAL), ...named })).error).toContain('scriptlet does not grant');
  expect((await ask((await RoleHolder.trusted(slice, 'client')).client, named)).error).toBe('');
});

test('a forwarded request has the claims, and is refused without them', async () => {
  const member = await slice.client('member');
  const { fingerprint, certificate } = member.certificate;
  await slice.becomeMember();
  await slice.store.transaction(async (tx) => {
    const identity = { member: 'two', raftAddress: '127.0.0.1:3', fingerprint, certificate };
    completeJoin(tx, insertJoiningNode(tx, { name: 'two', address: '127.0.0.1:4', ...ownVersion(), identity }));
  });
  const forwarded = async (claims: object | undefined): Promise<string> => {
    const requestor = { username: 'alice', protocol: 'oidc', address: '192.0.2.1' };
    const caller = { identity: { kind: 'oidc' }, requestor, scriptlet: { login: { claims } } } as Caller;
    return (await ask(member, MemberRouter.prototype.headersFor(caller))).error;
  };
  expect(await forwarded(STAFF)).toBe('');
  expect(await forwarded(EXTERNAL)).toContain('scriptlet does not grant');
  expect(await forwarded(undefined)).toContain('did not send the OIDC claims');
});
