import { execFile } from 'node:child_process';
import { hash, X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { egressEntriesOf, type InstanceEgress, refusedService } from '@incus/api/instances/egress.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { chromium, type Client, CLIENTS } from '../fixtures/egress/clients.js';
import {
  GREETING,
  nameOf,
  OTHER_SITES,
  REFUSING,
  SILENT,
  type Site,
  SITES,
  SITES_SUBNET,
  SPLIT_NAMESERVER,
} from '../fixtures/egress/sites.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { INTERNET_ADDRESS, MockInternet } from '../fixtures/mock-internet.js';
import { lacks, testUnless } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';
import { ROOT } from '../harness/root.js';

/** Allowed traffic behaves as without a list: each client runs against each kind of site in the guests `free` and `box`. */

jest.setTimeout(180_000);
const BRIDGE = '10.143.0.1';
const ALL_SITES = [...SITES, ...OTHER_SITES];
const LISTED = ALL_SITES.filter(({ id, isBelowWildcard }) => !isBelowWildcard && id !== 'unlisted').map(nameOf);
const LIST = [...LISTED.flatMap((name) => [name, `${name}:22`]), '*.wild.site.test'].join();
let daemon: TestDaemon;
let internet: MockInternet;

const ok = (line: string): string => daemon.ok(line.split(' '), { client: 'ours' }).trim();
const refusals = (): string[] =>
  egressEntriesOf(JSON.parse(ok('egress box --format json')) as InstanceEgress).map(
    (one) => `${one.destination} ${refusedService(one)} ${one.reason}`,
  );

/** @returns The output, also of a script that has failed. */
function sh(guest: string, script: string, name = ''): Promise<string> {
  const [pid = ''] = readFileSync(join(daemon.dir, 'run', guest, 'init'), 'utf8').split(' ');
  const key = new X509Certificate(readFileSync(internet.certificateFile)).publicKey.export({ type: 'spki', format: 'der' });
  const own = mkdtempSync(join(internet.directory, 'client-'));
  const variables = `export NAME=${name} OWN=${own} HOME=${own} KEY_DIGEST=${hash('sha256', key, 'base64')} NAMESERVER=${BRIDGE}`;
  // Unlike Node's timeout, this one also ends the script's children.
  return new Promise((resolve) =>
    execFile('timeout', ['120', 'env', ...internet.asClient(pid, `${variables}; ${script}`)], (_error, stdout) => resolve(stdout.trim())),
  );
}

const inBoth = (script: string, name = ''): Promise<string[]> => Promise.all(['free', 'box'].map((guest) => sh(guest, script, name)));

const found = (output: string): string[] => [...new Set(output.match(/at-[\w.]+-end|\b198(\.\d+){3}\b/g))].sort();

function expected({ printsAddresses }: Client, { id, addresses }: Site): string[] {
  if (printsAddresses) return addresses.toSorted();
  return addresses.length === 0 ? [] : [`at-${id}-end`];
}

beforeAll(async () => {
  internet = await MockInternet.start(['*.site.test', '*.wild.site.test'], [[]], { hasDns: false });
  const { directory } = internet;
  const nameservers = [INTERNET_ADDRESS, SPLIT_NAMESERVER];
  writeFileSync(join(directory, 'sites.json'), JSON.stringify({ sites: ALL_SITES, nameservers, greeting: GREETING }));
  internet.route(SITES_SUBNET);
  internet.sh(`ip address add ${SPLIT_NAMESERVER}/24 dev world
    nft 'table ip dead { chain in { type filter hook input priority 0; ip daddr ${SILENT} drop; ip daddr ${REFUSING} reject; }; }'
    nft 'insert rule ip dead in ip daddr ${REFUSING} meta l4proto tcp reject with tcp reset'`);
  await internet.serve(22, process.execPath, join(ROOT, 'test/fixtures/egress/site-servers.mjs'), directory);
  writeFileSync(join(directory, 'resolv.conf'), `nameserver ${BRIDGE}\n`);
  writeFileSync(join(directory, 'host.conf'), `nameserver ${INTERNET_ADDRESS}\n`);
  const within = ['unshare', '--mount', 'sh', '-c', 'mount --bind "$0" /etc/resolv.conf && exec "$@"', join(directory, 'host.conf')];
  daemon = await TestDaemon.start({ name: 'egress-sites', within });
  ok(`image import ${(await networkedBusyboxImage(join(directory, 'image'))).metadataPath} --alias busybox`);
  ok('storage create default dir');
  const split = `raw.dnsmasq=server=/split.site.test/${SPLIT_NAMESERVER}`;
  ok(`network create egr1 ipv4.address=${BRIDGE}/24 ipv4.nat=true ipv6.address=none ${split}`);
  ok('profile device add default root disk path=/ pool=default');
  ok('profile device add default eth0 nic network=egr1');
  ok('launch busybox free');
  ok(`launch busybox box -c egress.allow=${LIST}`);
  for (const guest of ['free', 'box']) ok(`wait ${guest} ipv4`);
});
afterAll(async () => {
  internet.dispose();
  await daemon.dispose();
});

describe.each(CLIENTS)('$name', (client) => {
  for (const site of SITES.filter((one) => client.leavesOut?.(one) !== true))
    testUnless(client.obstacle)(`gets the same with and without a list from a site with ${site.kind}`, async () => {
      const [free, box] = (await inBoth(client.script, nameOf(site))).map(found);
      expect({ free, box }).toEqual({ free: expected(client, site), box: expected(client, site) });
    });
});

testUnless(lacks('chromium'))('a browser asks the right one of two servers that share a certificate', async () => {
  expect((await inBoth(chromium('https://app.wild.site.test/page'))).map(found)).toEqual([['at-api.wild-end'], ['at-api.wild-end']]);
});

test.each([
  ['a server that speaks first on port 22', 'socat -T 3 -u TCP4:greeting.site.test:22 -', 'greeting'],
  ['a server that speaks first on port 443', 'socat -T 3 -u TCP4:greeting.site.test:443 -', 'greeting'],
  ['a client that speaks first and half closes', 'echo hello | socat -t 5 - TCP4:greeting.site.test:443', 'greeting\nhello'],
  ['a long download', 'curl -qfs https://plain.site.test/large | wc -c', String(64 << 20)],
  ['a lookup by TCP', 'dig +short +tcp plain.site.test', '198.51.100.1'],
  ['a lookup of TXT', 'dig +short plain.site.test TXT', '"plain"'],
  ['a lookup of CNAME', 'dig +short aliased.site.test CNAME', 'edge.cdn.test.'],
  ['a lookup of HTTPS', 'dig +short plain.site.test HTTPS', ''],
  ['a search domain', `LOCALDOMAIN='wild.site.test site.test' getent ahosts plain | head -n 1 | cut -d' ' -f1`, '198.51.100.1'],
])('%s is the same with and without a list', async (_kind, script, output) => {
  expect(await inBoth(script)).toEqual([output, output]);
});

test('addresses that a guest has looked up before its list still work', async () => {
  ok(`config set free egress.allow=${LIST}`);
  expect(await sh('free', `socat -T 3 -u TCP4:${GREETING}:22 -`)).toBe('greeting');
  expect(await sh('free', 'curl -qfs --resolve several.site.test:443:198.51.100.3 https://several.site.test')).toBe('at-several-end');
});

test("an allowed name does not open a different server, nor its own server's other sites", async () => {
  expect(await sh('box', 'curl -qfs --resolve plain.site.test:443:198.51.100.13 https://plain.site.test')).toBe('at-plain-end');
  const other = (port: number): string => `--resolve unlisted.site.test:${port}:198.51.100.1`;
  const requests = [
    `${other(443)} https://unlisted.site.test`,
    `${other(80)} unlisted.site.test`,
    '-k https://198.51.100.1',
    '198.51.100.1',
  ];
  for (const words of [...requests, 'http://plain.site.test:443']) expect(await sh('box', `curl -qfs -m 5 ${words}`)).toBe('');
  // The gateway has dialled by then, because the server might speak first.
  const late = `const socket = net.connect(443, "plain.site.test", () => setTimeout(() =>
    tls.connect({ socket, servername: "unlisted.site.test", rejectUnauthorized: false }, () => process.exit(console.log("open")))
      .on("error", () => console.log("closed")), 1000))`;
  expect(await sh('box', `node -e '${late}'`)).toBe('closed');
  expect(await sh('box', `node -e '${late.replace('unlisted', 'plain')}'`)).toBe('open');
});

test('no lookup of a name that the list lacks leaves the host, and below a wildcard only those of addresses', async () => {
  const questions = [
    'one.site.test',
    '+tcp two.site.test',
    'three.plain.site.test TXT',
    'four.wild.site.test TXT',
    'five.wild.site.test NULL',
  ];
  for (const words of questions) expect(await sh('box', `dig +short @${INTERNET_ADDRESS} ${words}`)).toBe('');
  expect(internet.lookups).not.toMatch(/ (one|two|three|four|five)\./);
});

test('incus egress says why an allowed request has failed', async () => {
  for (const id of ['down', 'broken', 'missing.wild']) expect(await sh('box', `curl -qfs https://${nameOf({ id })}`)).toBe('');
  const reasons = ['down.site.test 443/tcp server-refused', 'broken.site.test dns dns-failed', 'missing.wild.site.test dns unresolved'];
  // The client may give up before the gateway does.
  for (const reason of reasons) await until(() => refusals().includes(reason), 10_000, reason);
});
