import { execFileSync } from 'node:child_process';
import { describe, expect, test } from '@jest/globals';
import type { LogMemberStatus } from '@incus/cluster/ports/replicated-log.js';
import type { MeshProbe } from '@incus/drivers/network/mesh/mesh-probes.js';
import { problemOf } from '../../../../../test/fixtures/command-problem.js';
import { answer, cluster, DAY, job, member, NOW, onB, warning, withB } from '../../../../../test/fixtures/health-facts.js';
import type { MemberFacts, MeshFacts, PoolFacts } from '../../core/member/member-facts.js';
import type { BackupFacts } from './facts/backup-facts.js';
import type { Answer, ClusterFacts, Credential } from './facts/cluster-facts.js';
import { faultTolerance } from '../../core/member/fault-tolerance.js';
import { judge } from './judge.js';

const silent = (isOffline: boolean, instances: number): Answer => ({ kind: 'silent', message: 'No heartbeat', isOffline, instances });
const clock = (offMs: number): Partial<MemberFacts> => ({ clock: { receivedMs: NOW + offMs, sentMs: NOW + offMs } });
const unconfirmed = { replica: { isCurrent: false, applied: 5000, commit: 5000 } };
const pool = (usage: PoolFacts['usage']): Partial<MemberFacts> => ({ pools: [{ name: 'p', driver: 'dir', usage }] });
const used = (space: number, inodes = 0): Partial<MemberFacts> =>
  pool({ state: 'done', value: { space: { used: space, total: 100 }, inodes: { used: inodes, total: inodes === 0 ? 0 : 100 } } });
const disk = (percent: number, writeMs: number): Partial<MemberFacts> => ({
  disk: { state: 'done', value: { space: { used: percent, total: 100 }, writeMs } },
});
const ending = (type: Credential['type'], leftDays: number, lifeDays = 365): ClusterFacts => {
  const untilMs = NOW + leftDays * DAY;
  return cluster({ credentials: [{ type, name: 'b', fingerprint: 'ab'.repeat(32), fromMs: untilMs - lifeDays * DAY, untilMs }] });
};
const failure = (type: MemberFacts['failures'][number]['type']): ClusterFacts =>
  onB({ failures: [{ type, project: 'shop', name: 'x', reason: 'why', revision: 1 }] });
const overdue = (poolName?: string): ClusterFacts =>
  onB({ snapshots: { scheduled: 1, overdue: [{ project: 'shop', name: 'x', pool: poolName, dueMs: NOW - DAY }] } });

const backedUp = (facts: Partial<BackupFacts>): ClusterFacts => cluster({ repositoryBackups: { jobs: [], repositories: [], ...facts } });
const ofRepository = (['server', 'prune', 'verify'] as const).map((type) => job({ type, project: '', name: '', member: '', error: 'why' }));

const onEtcd = (etcd: Partial<MemberFacts['etcd']>, problem?: string): ClusterFacts =>
  onB({ etcd: { problem: undefined, certificates: [], ...etcd } }, { externalLog: { problem } });
const etcdCertificate = (untilMs: number): ClusterFacts =>
  onEtcd({ certificates: [{ name: 'etcd/client.crt', path: '/client.crt', fromMs: 0, untilMs }] });

const withDisk = (source: string, isCritical: boolean): ClusterFacts =>
  onB({ host: { unrepaired: [], disks: [{ source, name: '/dev/x', problem: 'is bad', isCritical }] } });

/** The members have the IDs 1 to 3. */
const onMesh = (...ends: readonly Partial<MeshFacts>[]): ClusterFacts =>
  cluster({
    members: ['a', 'b', 'c'].map((name, at) => {
      const own = { nodeId: at + 1, endpoint: `192.0.2.${at + 1}`, lacking: [], mtuMax: 1450, ...ends[at] };
      return member(name, { answer: answer({ meshes: [{ project: 'shop', name: 'n', memberCount: 3, port: 4789, mtu: 1450, ...own }] }) });
    }),
  });
const probed = (reaches: MeshProbe['reaches'], blocked: MeshProbe['blocked'] = []): Partial<MeshFacts> => ({ probe: { reaches, blocked } });
const UFW = [{ port: 4789, chain: 'ip filter INPUT', remedy: ['ufw allow 4789/udp'] }];

const CASES: readonly (readonly [string, ClusterFacts, readonly string[]])[] = [
  ['three healthy members', cluster(), []],
  ['a single server', cluster({ self: '', faultTolerance: 0, members: [member('')] }), []],
  ['more instances than were tested', cluster({ instanceCount: 50_001 }), ['warning size']],
  ['more members than were tested', cluster({ members: Array.from({ length: 51 }, (_, at) => member(`m${at}`)) }), ['warning size']],
  ['a cluster of one', cluster({ faultTolerance: 0, members: [member('a')] }), []],
  ['a cluster of two', cluster({ faultTolerance: 0, members: [member('a'), member('b', { isVoter: false })] }), ['warning quorum']],
  ['three members with one voter', cluster({ faultTolerance: 0 }), ['warning quorum']],
  ['a voter that just fell silent', withB({ answer: silent(false, 2) }, { faultTolerance: 0 }), ['warning quorum', 'warning member b']],
  ['an offline member that ran instances', withB({ answer: silent(true, 2) }), ['critical member b']],
  ['an offline member without instances', withB({ answer: silent(true, 0) }), ['warning member b']],
  ['a member whose API hangs', withB({ answer: { kind: 'error', message: 'no answer in time' } }), ['warning member b']],
  [
    'a member behind a cut link',
    cluster({ members: [member('a', { cutFrom: ['b'] }), member('b', { cutFrom: ['a'], answer: silent(true, 2) }), member('c')] }),
    ['critical link', 'warning member b'],
  ],
  [
    'a member that has missed the failover of its instance',
    withB({ cutFrom: ['c'], answer: answer({ ...unconfirmed, instances: [{ project: 'shop', name: 'x', state: 'stopped' }] }) }),
    ['critical link', 'warning member b'],
  ],
  ['an evacuated member', withB({ state: 'evacuated' }), ['warning member b']],
  ['no quorum', onB(unconfirmed, { faultTolerance: -1 }), ['critical quorum']],
  ['no leader', cluster({ members: ['a', 'b'].map((name) => member(name, { answer: answer(unconfirmed) })) }), ['critical quorum']],
  ['the last member on etcd', cluster({ faultTolerance: 0, externalLog: { problem: undefined } }), []],
  ['an unreachable etcd', cluster({ faultTolerance: -1, externalLog: { problem: 'refused' } }), ['critical quorum']],
  ['a problem with etcd that only a different member has', onEtcd({ problem: 'quota' }), ['critical quorum b']],
  ['a problem with etcd that all members have', onEtcd({ problem: 'quota' }, 'quota'), ['critical quorum']],
  ['an etcd that does not report its alarms', onEtcd({ failure: 'no answer in time' }), ['warning quorum b']],
  ['an etcd with room', onEtcd({ databaseBytes: 80, quotaBytes: 100 }), []],
  ['an etcd near its quota', onEtcd({ databaseBytes: 81, quotaBytes: 100 }), ['warning etcd']],
  ['an etcd at its quota', onEtcd({ databaseBytes: 96, quotaBytes: 100 }), ['critical etcd']],
  ['a degraded array', withDisk('md', false), ['warning hardware b']],
  ['a failing disk', withDisk('smart', true), ['critical hardware b']],
  ['a smartctl that hangs', onB({ host: { unrepaired: [], disks: [], smartFailure: 'timeout' } }), ['warning hardware b']],
  [
    'a bridge that could not be repaired',
    onB({ host: { disks: [], unrepaired: [{ area: 'network', object: 'x', message: 'Gone', status: 'failed', advice: 'why' }] } }),
    ['critical host b'],
  ],
  ['a certificate for etcd with 15 days left', etcdCertificate(NOW + 15 * DAY), []],
  ['a certificate for etcd near its end', etcdCertificate(NOW + DAY), ['warning expiry b']],
  ['an unreadable certificate for etcd', etcdCertificate(0), ['critical expiry b']],
  ['one unapplied entry in a busy shared etcd', onB({ replica: { isCurrent: true, applied: 1, commit: 5000, unapplied: 1 } }), []],
  ['a member of an older release', withB({ version: '0.5.0' }), ['warning version']],
  ['an upgrade that is not finalized', cluster({ isFinalized: false }), ['warning version']],
  ['a replica that applies slowly', onB({ replica: { isCurrent: true, applied: 3000, commit: 3000 } }), ['warning replica b']],
  ['a log that the leader cannot fill', withB({ unreplicated: 2000 }), ['warning replica b']],
  ['a replica that is cut off from the leader', onB(unconfirmed), ['warning replica b']],
  ['a clock that is ahead', onB(clock(6000)), ['warning clock b']],
  ['a clock that is far behind', onB(clock(-61_000)), ['critical clock b']],
  ['a slow answer with a right clock', withB({ answer: answer(clock(-6000), 7000) }), []],
  [
    'a wrong clock of the member that asks',
    cluster({ members: [member('a'), ...['b', 'c'].map((name) => member(name, { answer: answer(clock(9000)) }))] }),
    ['warning clock a'],
  ],
  [
    'two clocks that differ',
    cluster({ members: [member('a'), member('b', { answer: answer(clock(9000)) })] }),
    ['warning clock a', 'warning clock b'],
  ],
  ['a nearly full disk', onB(disk(91, 1)), ['warning disk b']],
  ['a full disk with its stored warning', withB({ isFull: true }, warning('diskFull')), ['critical disk b']],
  ['a slow disk', onB(disk(1, 150)), ['warning disk b']],
  ['a disk that hangs', onB({ disk: { state: 'pending', ms: 31_000 } }), ['critical disk b']],
  ['a disk that fails', onB({ disk: { state: 'failed', reason: 'EIO' } }), ['critical disk b']],
  ['a pool with room and no inode limit', onB(used(90)), []],
  ['a nearly full pool', onB(used(91)), ['warning pool b']],
  ['a pool without inodes', onB(used(1, 100)), ['critical pool b']],
  ['a slow pool', onB(pool({ state: 'pending', ms: 2000 })), ['warning pool b']],
  ['a pool that hangs', onB(pool({ state: 'pending', ms: 31_000 })), ['critical pool b']],
  ['a pool behind slow ones', onB(pool({ state: 'queued' })), ['warning pool b']],
  [
    'an unavailable pool with its stored warning',
    onB(pool({ state: 'failed', reason: 'gone' }), warning('storagePoolUnavailable', ['storage-pools', 'p'])),
    ['critical pool b'],
  ],
  ['a certificate with 15 days left', ending('client', 15), []],
  ['a fresh token for one day', ending('token', 0.9, 1), []],
  ['a token near its end', ending('token', 0.1, 1), ['warning expiry']],
  ['an expired metrics certificate', ending('metrics', -1), ['warning expiry']],
  ['a server certificate near its end', ending('server', 13), ['warning expiry']],
  ['an expired cluster certificate', ending('cluster', -1), ['critical expiry']],
  ['an expired member certificate', ending('member', -1), ['critical expiry b']],
  ['an unapplied network', failure('network'), ['warning apply b']],
  ['an unapplied address set', failure('network_address_set'), ['warning apply b']],
  ['an unapplied ACL', failure('instance'), ['warning apply b']],
  ['an unapplied pool', failure('storage_pool'), ['warning apply b']],
  ['a stopped instance', onB({ instances: [{ project: 'shop', name: 'x', state: 'stopped' }] }), ['critical instance b']],
  [
    'a crashed instance that the fence has killed before',
    onB({ instances: [{ project: 'default', name: 'x', state: 'stopped', exitStatus: 3 }] }, warning('guestKilled', ['instances', 'x'])),
    ['critical instance b', 'warning warning b'],
  ],
  ['an unhealthy instance', onB({ unhealthy: [{ project: 'shop', name: 'x', reason: 'exit status 1' }] }), ['warning healthcheck b']],
  ['a container without a confinement record', onB({ toRestart: [{ project: 'shop', name: 'x' }] }), ['warning restart b']],
  ['an instance that hangs', onB({ instances: [{ project: 'shop', name: 'x', state: 'failing' }] }), ['critical instance b']],
  ['an overdue instance snapshot', overdue(), ['warning snapshot b']],
  ['an overdue volume snapshot', overdue('-p'), ['warning snapshot b']],
  ['a backup job that succeeded', backedUp({ jobs: [job({})] }), []],
  ['a failed backup of an instance', backedUp({ jobs: [job({ error: 'why' })] }), ['warning backup b']],
  ['an overdue backup of a volume', backedUp({ jobs: [job({ type: 'custom', pool: '-p', isOverdue: true })] }), ['warning backup b']],
  ['a schedule without a repository', backedUp({ jobs: [job({ problem: 'why' })] }), ['warning backup b']],
  ['failed jobs of a repository', backedUp({ jobs: ofRepository }), ['warning backup', 'warning backup', 'warning backup']],
  [
    'a damaged repository',
    backedUp({ jobs: ofRepository, repositories: [{ name: 'r', damage: 'why' }] }),
    ['critical backup', 'warning backup'],
  ],
  ['an unfinished recovery', backedUp({ isRecovering: true }), ['critical backup']],
  ['the stored warning of a backup job', cluster(warning('backupFailed', ['instances', 'x'])), []],
  ['a stored warning of high severity', cluster(warning('uplinkDown', ['networks', 'n'])), ['warning warning b']],
  ['a mesh with a probe that only one side has lost', onMesh(probed({ 2: 'none', 3: 'full' }), probed({ 1: 'full' })), []],
  ['a mesh whose silent member has not reported', onMesh(probed({ 4: 'none' }, UFW)), []],
  ['a mesh with a pair that is apart', onMesh({}, probed({ 3: 'none' })), ['critical mesh b']],
  ['a mesh with a member behind a firewall', onMesh(probed({ 3: 'underlay' }), probed({ 3: 'underlay' })), ['critical mesh c']],
  ['a mesh with a closed port', onMesh(probed({ 2: 'underlay' }), probed({ 1: 'underlay' }, UFW)), ['critical mesh b']],
  ['a mesh that loses full packets', onMesh(probed({ 2: 'small' })), ['critical mesh a']],
  ['a mesh with too large an MTU', onMesh(probed({ 2: 'small' }), { mtuMax: 1400 }), ['warning mesh b']],
  ['a mesh member without an endpoint', onMesh({}, { endpoint: '' }), ['critical mesh b']],
  ['a mesh on a single server', onMesh({ endpoint: '', memberCount: 1, mtuMax: 1400 }), []],
  ['a mesh member of the other family', onMesh({ endpoint: '2001:db8::1' }), ['critical mesh a']],
  ['a mesh member without an own address', onMesh({}, {}, { lacking: ['ipv4'] }), ['warning mesh c']],
  ['a mesh that cannot be probed', onMesh({ probeFailure: 'why' }), ['warning mesh a']],
  ['a stored warning of low severity', cluster(warning('missingSwap')), []],
];

describe.each(CASES)('%s', (_title, facts, expected) => {
  test(expected.length === 0 ? 'is healthy' : `gives ${expected.join(', ')}, with commands that the client accepts`, async () => {
    const { status, findings } = judge(facts);
    expect(findings.map(({ severity, check, member: name }) => `${severity} ${check} ${name}`.trim())).toEqual(expected);
    expect(status).toBe(expected[0]?.split(' ')[0] ?? 'ok');
    for (const { commands } of findings) {
      expect(commands).not.toEqual([]);
      for (const line of commands.filter((one) => one.startsWith('incus ')))
        expect([line, await problemOf(line)]).toEqual([line, undefined]);
    }
  });
});

test('an offline member is reported with the length of its silence', () => {
  const { findings } = judge(withB({ answer: { kind: 'silent', message: '', isOffline: true, instances: 0, silentMs: 3 * DAY } }));
  expect(findings[0]?.message).toBe('The member is unreachable: No heartbeat for 3 days');
});

test('a shell reads hostile names in a command as single words', () => {
  const [project, name] = [`a b'; echo $(id) "`, '-rf `id`\n*'];
  const { findings } = judge(onB({ snapshots: { scheduled: 1, overdue: [{ project, name, pool: 'p', dueMs: NOW }] } }));
  const words = execFileSync('sh', ['-c', `incus() { printf '%s\\0' "$@"; }; ${findings[0]?.commands[0]}`], { encoding: 'utf8' });
  expect(words.split('\0').slice(4, -1)).toEqual(['--project', project, '--target', 'b', '--', 'p', name]);
});

test('a check with very many findings is cut, and critical findings come first', () => {
  const instances = Array.from({ length: 130 }, (_, at) => ({ project: 'default', name: `c${at}`, state: 'stopped' as const }));
  const report = judge(onB({ instances }, { isFinalized: false }));
  expect([report.findings.length, report.omitted_findings, report.findings.at(-1)?.check]).toEqual([101, 30, 'version']);
});

test.each([
  ['v', 0],
  ['vl', 0],
  ['vvv', 1],
  ['vvvv', 1],
  ['vvvvvll', 2],
  ['vvxl', 0],
  ['vvf', 0],
  ['vxf', -1],
])('fault tolerance of %s (voter, learner, x: silent, full) is %i', (letters, expected) => {
  const members = letters.split('').map(
    (letter, at): LogMemberStatus => ({
      ...{ id: `${at}`, kind: letter === 'l' ? 'learner' : 'voter' },
      ...{ reachable: letter !== 'x', isFull: letter === 'f', match: undefined },
    }),
  );
  expect(faultTolerance({ role: 'follower', members })).toBe(expected);
});

test('on etcd all members but one may fail, as long as etcd answers', () => {
  const members = ['a', 'b', 'c'].map((id): LogMemberStatus => ({ id, kind: 'learner', reachable: true, match: undefined }));
  expect([undefined, 'refused'].map((problem) => faultTolerance({ role: 'leader', members, external: { problem } }))).toEqual([2, -1]);
});

test('on etcd a witness does not count as a member that can serve', () => {
  const members = ['a', 'w'].map((id): LogMemberStatus => ({ id, kind: 'voter', reachable: true, match: undefined }));
  const witness = { roles: ['witness'], identity: { member: 'w', raftAddress: '', fingerprint: '', certificate: '' } };
  const externalLog = { problem: undefined };
  expect(faultTolerance({ role: 'leader', members, external: externalLog }, [witness])).toBe(0);
  expect(judge(cluster({ externalLog, faultTolerance: -1 })).findings).toMatchObject([{ severity: 'critical', check: 'quorum' }]);
});
