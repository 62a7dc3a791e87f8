/** A tenant with only a token runs 200 jobs on three members with real containers, while one member is evacuated and restored. */
import { execFile, execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { INTERNET_ADDRESS, MockInternet } from '../fixtures/mock-internet.js';
import { until } from '../fixtures/until.js';
import { Lan } from '../harness/daemons/lan.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(1_800_000);

const JOBS = 200;
const MEMBERS = [1, 2, 3];

/** Each job prints its number, and what it got from an allowed site and from a different one. Every tenth fails. */
const PIPELINE = `
job='echo $1 $(wget -qO- http://good.test) $(wget -qO- http://other.test || echo refused)
  touch /cache/job-$1; exit $(($1 % 10 == 0 ? 3 : 0))'
worker() {
  for n in $(seq "$1" 4 ${JOBS}); do
    incus run ci --detailed-status --lifetime 10m -c egress.allow=good.test --cache deps:/cache \\
      --result "result-$n" -- sh -c "$job" job "$n" >"output-$n" 2>"errors-$n"
    echo $? >"status-$n"
  done
}
for first in 1 2 3 4; do worker $first & done
wait
`;

let lan: Lan;
let cluster: FakeCluster;
let internet: MockInternet;

const ok = (line: string): string => cluster.member(1).ok(line.split(' '), { client: 'ours' }).trim();

beforeAll(async () => {
  lan = Lan.make(`itp${process.pid}`, MEMBERS.length);
  lan.plugHere();
  const hosts = MEMBERS.map((_, at) => ({ within: lan.withOwnSys(at), address: `${lan.address(at)}:8443` }));
  const members: TestDaemon[] = [];
  for (const [at, { within }] of hosts.entries()) members.push(await TestDaemon.start({ name: `pipeline-${at + 1}`, within }));
  cluster = await FakeCluster.form('pipeline', members, hosts);
  internet = await MockInternet.start(
    ['good.test', 'other.test'],
    MEMBERS.map((_, at) => lan.on(at)),
  );
  await internet.serveDefaults();
  const image = join(cluster.member(1).dir, 'image');
  execFileSync(process.execPath, [join(ROOT, 'tools/busybox-image.mjs'), image]);
  ok(`image import ${image}/image.tar.xz --alias ci`);
  for (const member of MEMBERS) ok(`storage create pool dir --target m${member}`);
  ok('storage create pool dir');
  ok('network create net0 --type=mesh ipv4.address=10.77.0.1/24 ipv4.nat=true ipv6.address=none raw.dnsmasq=no-resolv');
  ok(`config set egress.nameservers=${INTERNET_ADDRESS}`);
  ok('project create ci -c restricted=true -c features.images=false -c limits.instances=4 -c run.ready=ci=1');
  // The mock is on the host's own subnet.
  ok(`project set ci restricted.networks.reach=${INTERNET_ADDRESS}`);
  ok('profile device add default root disk path=/ pool=pool --project ci');
  ok('profile device add default eth0 nic network=net0 --project ci');
  ok('auth group create ci');
  ok('auth role add ci operator project/ci');
});

afterAll(async () => {
  try {
    cluster.member(1).ok(['project', 'delete', 'ci', '--force'], { client: 'ours', input: 'yes\n' });
    ok('network delete net0');
  } finally {
    internet?.dispose();
    for (const member of MEMBERS) await cluster.member(member).dispose();
    await cluster.dispose();
    lan.dispose();
  }
});

test('no job is refused or misreported, and nothing is left', async () => {
  const work = join(cluster.member(1).dir, 'pipeline');
  mkdirSync(work);
  const env = {
    PATH: `${join(ROOT, 'bin')}:${process.env['PATH']}`,
    HOME: join(work, 'missing'),
    INCUS_URL: `https://${lan.address(0)}:8443`,
    INCUS_PROJECT: 'ci',
    INCUS_TOKEN: ok('auth token create ci --groups ci --pin --quiet'),
  };
  const pipeline = promisify(execFile)('sh', ['-c', PIPELINE], { cwd: work, env });
  const untilJob = (number: number): Promise<void> =>
    until(() => existsSync(join(work, `status-${number}`)), 200_000, `job ${number}`, 200);
  await untilJob(JOBS / 4);
  ok('cluster evacuate m2 --force');
  await untilJob(JOBS / 2);
  ok('cluster restore m2 --force');
  await pipeline;

  const numbers = Array.from({ length: JOBS }, (_, index) => index + 1);
  const read = (kind: string, number: number): string => readFileSync(join(work, `${kind}-${number}`), 'utf8').trim();
  const endOf = (number: number): unknown[] => {
    const { outcome, error } = JSON.parse(read('result', number)) as { outcome: string; error: string | null };
    return [read('output', number), read('status', number), outcome, error];
  };
  expect(numbers.map(endOf)).toEqual(
    numbers.map((number) => [`${number} good.test refused`, ...(number % 10 === 0 ? ['3', 'failed'] : ['0', 'succeeded']), null]),
  );

  const filesOf = (member: number, path: string): string[] => readdirSync(join(cluster.member(member).dir, 'storage-pools/pool', path));
  const cached = MEMBERS.map((member) => filesOf(member, 'custom/ci_deps').length);
  expect(cached.reduce((sum, count) => sum + count)).toBe(JOBS);
  expect(Math.min(...cached)).toBeGreaterThan(JOBS / 10);
  ok('project unset ci run.ready');
  const isEmpty = (): boolean =>
    ok('list --all-projects -f csv') === '' && MEMBERS.every((member) => filesOf(member, 'containers').length === 0);
  await until(isEmpty, 10_000, 'nothing to be left', 300);
});
