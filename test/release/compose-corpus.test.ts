/**
 * Each published Compose file that we accept starts, with the mounts, ports and variables that `docker-compose config` gives.
 * INCUS_TEST_COMPOSE is the path of that program. `fixtures/corpus/files.ts` says how to name the files. `-t` chooses phases.
 */
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { messageOf } from '@incus/base/fault.js';
import { connectWithToken, createIdentity } from '@incus/client/connect.js';
import { IncusClient } from '@incus/client/incus-client.js';
import { UnixTransport } from '@incus/client/unix-transport.js';
import { COMPOSE } from '../fixtures/corpus/compose-model.js';
import { CORPORA, filesOf } from '../fixtures/corpus/files.js';
import { STAND_IN } from '../fixtures/corpus/stand-in.js';
import { type Place, StartedStack } from '../fixtures/corpus/started-stack.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { killDnsmasqs } from '../fixtures/mesh-pair.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { ReplicatedPair } from '../fixtures/replicated-pair.js';
import { describeIf } from '../fixtures/skip.js';

jest.setTimeout(3_600_000);

const FILES = CORPORA.flatMap(filesOf);
/** As `docs/access/security.md` recommends, and with the right to publish ports. A disk quota cannot hold in the pool. */
const TENANT = [
  'restricted=true restricted.images.servers=localhost restricted.devices.proxy=allow',
  'limits.memory=32GiB limits.instances=30',
].join(' ');
const NETWORKS = 'features.networks=true restricted.networks.mesh.subnets=172.16.0.0/12,192.168.0.0/16,10.42.0.0/16';

let top: string;
let image: string;
let server: TestDaemon;
let count = 0;

const ok = (daemon: TestDaemon, line: string): string => daemon.ok(line.split(' '), { client: 'ours' });
const clientOf = ({ dir }: TestDaemon): IncusClient => new IncusClient(new UnixTransport(join(dir, 'unix.socket')), { project: 'default' });

function furnish(daemon: TestDaemon, project: string, network?: string): void {
  ok(daemon, `image import ${image} --alias stand-in --project ${project}`);
  ok(daemon, `profile device add default root disk path=/ pool=pool --project ${project}`);
  if (network !== undefined) ok(daemon, `profile device add default eth0 nic network=${network} --project ${project}`);
}

async function verdictOf(file: string, place: Place): Promise<string> {
  const stack = new StartedStack(file, join(top, `s${count++}`), place);
  if (place.client.project !== 'default' && stack.hasHostAccess) return 'needs the host';
  const refusal = await stack.load().then(() => '', messageOf);
  if (refusal !== '') return `${/Docker's socket/.test(refusal) ? 'needs Docker' : 'FAILED'}: ${refusal}`;
  if (stack.missingDevices.length > 0) return `not on this kernel: ${stack.missingDevices.join(', ')}`;
  const problems = await stack.start().catch((error: unknown) => [messageOf(error)]);
  await stack.remove();
  if (/Port 67\/udp .* is in use/.test(problems.join())) return 'needs the port of our DHCP server';
  if (problems.length > 0) return `FAILED: ${problems.join('; ')}`;
  return stack.droppedLimits.length === 0 ? 'started' : `started without what this kernel refuses: ${stack.droppedLimits.join(', ')}`;
}

/** @returns The files that have failed. */
async function tryAll(phase: string, attempt: (file: string) => Promise<string>): Promise<string[]> {
  const groups: Record<string, string[]> = {};
  for (const file of FILES) {
    const verdict = await attempt(file).catch((error: unknown) => `FAILED: ${messageOf(error)}`);
    process.stdout.write(`${phase} ${basename(file)}: ${verdict.replace(/\s+/g, ' ').slice(0, 500)}\n`);
    (groups[verdict.replace(/:.*/s, '')] ??= []).push(basename(file));
  }
  const counts = Object.entries(groups).map(([verdict, names]) => `${names.length} ${verdict}`);
  process.stdout.write(`${phase}: ${counts.join(', ')}\n`);
  return groups['FAILED'] ?? [];
}

describeIf(FILES.length > 0 && COMPOSE !== '', 'needs INCUS_TEST_CORPUS and INCUS_TEST_COMPOSE')('published Compose files', () => {
  beforeAll(async () => {
    top = mkdtempSync(join(tmpdir(), 'incus-ts-corpus-'));
    chmodSync(top, 0o755);
    const registry = await OciRegistry.start();
    try {
      registry.publish('stand-in', '1', STAND_IN);
      server = await TestDaemon.start({ name: 'corpus', environment: registry.environment });
      const source = { type: 'image', mode: 'pull', protocol: 'oci', server: registry.url, alias: 'stand-in:1' };
      ok(server, `query --wait -X POST /1.0/images -d ${JSON.stringify({ source, aliases: [{ name: 'pulled' }] })}`);
    } finally {
      await registry.stop();
    }
    mkdirSync(join(top, 'image'));
    ok(server, `image export pulled ${top}/image/file`);
    ok(server, 'image delete pulled');
    image = readdirSync(join(top, 'image'))
      .sort((a, b) => a.length - b.length)
      .map((name) => join(top, 'image', name))
      .join(' ');
    ok(server, 'storage create pool dir');
    ok(server, 'network create br0 ipv4.address=10.84.0.1/24 ipv6.address=none');
  });

  afterAll(async () => {
    await server.dispose();
    rmSync(top, { recursive: true });
  });

  test('server', async () => {
    furnish(server, 'default', 'br0');
    const place = { client: clientOf(server), isLocal: true, on: () => [] };
    expect(await tryAll('server', (file) => verdictOf(file, place))).toEqual([]);
  });

  test('tenant', async () => {
    ok(server, `config set core.https_address=127.0.0.1:${await freeClusterPort()}`);
    ok(server, `project create plain -c ${TENANT.replaceAll(' ', ' -c ')}`);
    ok(server, `project create granted -c ${`${TENANT} ${NETWORKS}`.replaceAll(' ', ' -c ')}`);
    furnish(server, 'plain', 'br0');
    furnish(server, 'granted');
    const token = ok(server, 'config trust add tenant --restricted --projects plain,granted --quiet').trim();
    const { incus } = await connectWithToken(token, await createIdentity('tenant'));
    const inProject = (project: string): Place => ({ client: incus.client.useProject(project), isLocal: false, on: () => [] });
    const failed = await tryAll('tenant', async (file) => {
      const verdict = await verdictOf(file, inProject('plain'));
      if (!/cannot have networks of its own|Port 53\//.test(verdict)) return verdict;
      return (await verdictOf(file, inProject('granted'))).replace(/^started/, 'started with granted subnets');
    });
    for (const project of ['plain', 'granted']) ok(server, `query -X DELETE /1.0/projects/${project}?force=1`);
    expect(failed).toEqual([]);
  });

  test('cluster', async () => {
    // Some files publish the port 8443.
    const pair = await ReplicatedPair.start({}, { hasNetworks: true, port: 28_443 });
    try {
      pair.createPool('pool', 'dir');
      pair.ok('network', 'create', 'net0', '--type=mesh');
      // Each request then crosses from one member to the other.
      pair.ok('cluster', 'set', 'm1', 'scheduler.instance=manual');
      furnish(pair.member('m1'), 'default', 'net0');
      const place = { client: clientOf(pair.member('m1')), isLocal: false, on: (member: string) => pair.lan.on(member === 'm1' ? 0 : 1) };
      expect(await tryAll('cluster', (file) => verdictOf(file, place))).toEqual([]);
    } finally {
      for (const member of [pair.member('m1'), pair.member('m2')]) {
        await member.crash();
        killDnsmasqs(member);
      }
      await pair.dispose();
    }
  });
});
