import { chmodSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { OvnStack } from '../fixtures/ovn-stack.js';
import { describeIf, testIf } from '../fixtures/skip.js';
import { ODD_TEXT, SOURCE_KINDS, SourceServer } from '../fixtures/source-server.js';
import { until } from '../fixtures/until.js';

/** A cluster of three becomes one of ours: `lxd-to-incus` on one member, with `--cluster-member` on the others. */

const ROOT = join(import.meta.dirname, '../..');
const NAMES = ['one', 'two', 'three'];
const UPLINK = 'takeoverwan';
const isNamed = (text: string): boolean => !/^[0-9a-f-]{36}$/.test(text);
const addressOf = (at: number): string => `127.0.0.${at + 1}:8443`;

describeIf(SOURCE_KINDS.length > 0, 'needs LXD or stock Incus').each(SOURCE_KINDS)('a cluster of $name', (kind) => {
  let members: SourceServer[] = [];
  let base = '';
  /** Not in LXD 4.0. */
  let hasGroups = false;
  let ovn: OvnStack | undefined;
  let overlay: string[] = [];

  /** A network of OVN that all members share. They are on one host here, and so is their uplink. */
  const addOverlay = async (): Promise<void> => {
    const [first] = members;
    ovn = await OvnStack.start('takeover');
    execFileSync('ip', ['link', 'add', UPLINK, 'type', 'bridge']);
    execFileSync('ip', ['link', 'set', UPLINK, 'up']);
    for (const member of members) member.useOpenVSwitch(ovn.openVSwitch);
    first?.ok('config', 'set', `network.ovn.northbound_connection=${ovn.northbound}`);
    for (const name of NAMES) first?.ok('network', 'create', 'wan', '--type=physical', `parent=${UPLINK}`, '--target', name);
    first?.ok('network', 'create', 'wan', '--type=physical', 'ipv4.gateway=10.109.0.1/24', 'ipv4.ovn.ranges=10.109.0.10-10.109.0.20');
    first?.ok('network', 'create', 'blue', '--type=ovn', 'network=wan', 'ipv4.address=10.109.9.1/24', 'ipv4.nat=true', 'ipv6.address=none');
    first?.ok('profile', 'device', 'add', 'default', 'eth0', 'nic', 'network=blue', 'name=eth0');
    overlay = ovn.names().filter(isNamed).toSorted();
  };

  /** A member that goes back alone leaves the network to the others. */
  const expectOverlayIsOurs = (): void => {
    if (ovn !== undefined) expect(ovn.nbctl('--bare', '--columns=external_ids', 'list', 'logical_switch')).toContain('incus_owner=');
  };

  /** Instances of different members reach each other. */
  const expectConnected = async (run: (server: SourceServer, ...args: readonly string[]) => string): Promise<void> => {
    const [first, , third] = members as [SourceServer, SourceServer, SourceServer];
    const address = (): string => /10\.109\.9\.\d+/.exec(run(third, 'list', 'c2', '--format', 'csv', '--columns', '4'))?.[0] ?? '';
    await until(() => address() !== '', 30_000, 'an address');
    expect(run(first, 'exec', 'c0', '--', 'ping', '-c', '3', '-w', '20', address())).toContain(' 0% packet loss');
  };

  beforeAll(async () => {
    base = mkdtempSync('/tmp/incus-takeover-cluster-');
    chmodSync(base, 0o755);
    members = NAMES.map((name) => new SourceServer(kind, join(base, name)));
    for (const member of members) {
      mkdirSync(member.dir, { recursive: true });
      member.start();
    }
    const [first, ...others] = members;
    first?.init(`
config: {core.https_address: "${addressOf(0)}"}
storage_pools: [{name: default, driver: dir}]
profiles: [{name: default, devices: {root: {type: disk, path: /, pool: default}}}]
cluster: {server_name: one, enabled: true}`);
    others.forEach((member, at) => {
      const name = NAMES[at + 1] ?? '';
      const token = first?.ok('cluster', 'add', name).trim().split('\n').at(-1);
      member.init(`
cluster: {enabled: true, server_name: ${name}, server_address: "${addressOf(at + 1)}", cluster_token: "${token}",
  member_config: [{entity: storage-pool, name: default, key: source, value: ""}]}`);
    });
    hasGroups = first?.has('clustering_groups') === true;
    if (hasGroups) {
      first?.ok('cluster', 'group', 'create', 'fast');
      const place = { failure_domain: 'rack2', roles: ['database', 'event-hub'], groups: ['default', 'fast'] };
      first?.ok('query', '-X', 'PATCH', '-d', JSON.stringify(place), '/1.0/cluster/members/two');
    }
    first?.ok('profile', 'set', 'default', 'user.text', ODD_TEXT);
    if (kind.name === 'Incus' && first?.canUseOvn === true) await addOverlay();
    execFileSync(process.execPath, [join(ROOT, 'tools/busybox-image.mjs'), join(base, 'image')]);
    first?.ok('image', 'import', join(base, 'image/image.tar.xz'), '--alias', 'tiny');
    members.forEach((member, at) => {
      first?.ok('launch', 'tiny', `c${at}`, '--target', NAMES[at] ?? '', ...(at === 2 ? ['--ephemeral'] : []));
      member.ok('exec', `c${at}`, '--', 'sh', '-c', `echo ${at} >/root/file`);
    });
  }, 600_000);

  afterAll(async () => {
    for (const member of members) member.stop();
    await ovn?.stop();
    if (ovn !== undefined) execFileSync('ip', ['link', 'delete', UPLINK]);
    if (base !== '') rmSync(base, { recursive: true, force: true });
  });

  test('a member that is cancelled ends the wait of the others, and the source is as it was', async () => {
    const [first, second] = members as [SourceServer, SourceServer];
    const config = first.ok('config', 'show');
    const cancel = new AbortController();
    const driver = first.startTakeover(['--yes']);
    const member = second.startTakeover(['--yes', '--cluster-member'], cancel.signal);
    await until(() => driver.said().includes('Missing: three\n'), 60_000, 'two members to wait for the third');
    cancel.abort();
    await Promise.all([
      expect(member.ended).rejects.toThrow('was restored. Reason: interrupted'),
      expect(driver.ended).rejects.toThrow('was restored. Reason: The takeover was cancelled on a different member'),
    ]);
    expect(first.ok('config', 'show')).toBe(config);
    expect(first.ok('list', '--format', 'csv', '--columns', 's')).toBe('RUNNING\n'.repeat(3));
  }, 300_000);

  // It takes long, and does not depend on the kind of source.
  testIf(kind === SOURCE_KINDS[0], 'runs for the first source only')(
    'no member is done while one has restored itself, and all go back',
    async () => {
      const [first, second, third] = members as [SourceServer, SourceServer, SourceServer];
      const squatter = createServer((socket) => socket.destroy()).listen(18443, '127.0.0.3');
      await once(squatter, 'listening');
      const cancel = new AbortController();
      const others = [first.startTakeover(['--yes'], cancel.signal), second.startTakeover(['--yes', '--cluster-member'], cancel.signal)];
      const failed = third.startTakeover(['--yes', '--cluster-member']);
      const results = Promise.all([...others, failed].map(({ ended }) => ended.then(() => 'done', String)));
      const isWaiting = ({ said }: typeof failed): boolean => said().includes('Waiting for members "three" (not taken over yet). If');
      await until(() => others.every(isWaiting) && failed.said().includes('on the others, too'), 60_000, 'the members to wait').finally(
        () => {
          cancel.abort();
          squatter.close();
        },
      );
      expect(await results).toEqual([
        expect.stringContaining('was restored. Reason: interrupted'),
        expect.stringContaining('was restored. Reason: interrupted'),
        expect.stringMatching(/was restored\. Reason: .*second port: .*127\.0\.0\.3:18443/s),
      ]);
      await until(() => first.ok('list', '--format', 'csv', '--columns', 's') === 'RUNNING\n'.repeat(3), 60_000, 'the instances');
    },
    600_000,
  );

  test('comes over as one, with names, groups and instances where they were', async () => {
    const [first, second, third] = members as [SourceServer, SourceServer, SourceServer];
    const driver = first.startTakeover(['--yes']);
    await until(() => driver.said().includes('Missing: '), 60_000, 'the first member to wait for the others');
    first.ok('profile', 'create', 'late');
    await Promise.all([driver.ended, ...[third, second].map((member) => member.startTakeover(['--yes', '--cluster-member']).ended)]);
    const lines = (server: SourceServer, ...args: readonly string[]): string[] =>
      server
        .incus(...args)
        .trim()
        .split('\n')
        .sort();
    expect(lines(second, 'list', '--format', 'csv', '--columns', 'nsL')).toEqual(['c0,RUNNING,one', 'c1,RUNNING,two', 'c2,RUNNING,three']);
    expect(NAMES.map((_, at) => first.incus('exec', `c${at}`, '--', 'cat', '/root/file'))).toEqual(['0\n', '1\n', '2\n']);
    expect(JSON.parse(third.incus('query', '/1.0/cluster/members/two'))).toMatchObject(
      hasGroups
        ? { failure_domain: 'rack2', groups: ['default', 'fast'], roles: expect.arrayContaining(['event-hub']) }
        : { groups: ['default'] },
    );
    expect(first.incus('query', '/1.0/cluster/members?recursion=1')).not.toContain('lxd-to-incus');
    expect(second.incus('profile', 'get', 'default', 'user.text')).toBe(`${ODD_TEXT}\n`);
    // Every member has the same database, and takes changes.
    third.incus('profile', 'create', 'after');
    expect(lines(first, 'profile', 'list', '--format', 'csv', '--columns', 'n')).toEqual(['after', 'default', 'late']);
    third.incus('profile', 'delete', 'after');
    if (ovn !== undefined) await expectConnected((server, ...args) => server.incus(...args));
  }, 300_000);

  const goBackInTurn = async (): Promise<void> => {
    const [first, second, third] = members as [SourceServer, SourceServer, SourceServer];
    const waiting = first.startTakeover(['--back']);
    await until(() => waiting.said().includes('on the others, too'), 60_000, 'the first member to wait for a majority');
    expectOverlayIsOurs();
    expect(() => third.takeover('--commit')).toThrow(/Cannot commit: members "one" .*--back/);
    await Promise.all([waiting.ended, second.startTakeover(['--back']).ended]);
    // It has no quorum, and an ephemeral instance.
    await third.startTakeover(['--back']).ended;
  };

  const isInTurn = kind === SOURCE_KINDS.at(-1) || kind.name === 'Incus';
  test(`goes back ${isInTurn ? 'one member after the other, and cannot be committed in between' : 'on all members at once'}`, async () => {
    const [first] = members as [SourceServer];
    if (isInTurn) await goBackInTurn();
    else await Promise.all(members.map((member) => member.startTakeover(['--back', '--yes']).ended));
    const states = (): string[] => first.ok('list', '--format', 'csv', '--columns', 'ns').trim().split('\n').toSorted();
    await until(() => states().join() === 'c0,RUNNING,c1,RUNNING,c2,RUNNING', 60_000, 'the instances');
    // No member has reset what another one knows about the owners of its files.
    // Each on its own member: a source that has just started cannot follow the operations of the others yet.
    for (const [at, member] of members.entries()) {
      member.ok('restart', '--force', `c${at}`);
      expect(member.ok('exec', `c${at}`, '--', 'stat', '-c', '%u', '/root/file')).toBe('0\n');
    }
    if (ovn === undefined) return;
    expect(ovn.names().filter(isNamed).toSorted()).toEqual(overlay);
    await expectConnected((server, ...args) => server.ok(...args));
  }, 300_000);
});
