/** A tenant's program uses lifetimes, forks, detached commands and an egress list together. Each test builds on those before it. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { InstanceEgress } from '@incus/api/instances/egress.js';
import { whyNoBtrfs } from '../fixtures/btrfs.js';
import { serveCodeHosts } from '../fixtures/code-hosts.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { projectWithLibrary } from '../fixtures/installed-library.js';
import { INTERNET_ADDRESS, MockInternet } from '../fixtures/mock-internet.js';
import { until } from '../fixtures/until.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(900_000);

const ELSEWHERE = ['other.test', INTERNET_ADDRESS].map((host) => `git -c http.sslVerify=false ls-remote https://${host}/app.git`);
const IDENTITY = `$(hostname) $(cat /etc/machine-id) $(hostname -I | cut -d' ' -f1)`;

const setupOf = (certificate: string): string => `echo '${certificate}' >/root/ca.pem
git config --global http.sslCAInfo /root/ca.pem
printf '%s\\n' registry=https://npm.test cafile=/root/ca.pem audit=false update-notifier=false fetch-retries=0 >/root/.npmrc
echo prepared >/work/state
echo "report ${IDENTITY} base"`;

const JOB = `cd /work; git clone -q https://git.test/app.git; cd app; npm install --loglevel=error >/dev/null
outcome() { if timeout 60 "$@" >/dev/null 2>&1; then echo reached; else echo refused; fi; }
elsewhere="${[...ELSEWHERE, 'npm view greeting --registry https://other.test'].map((line) => `$(outcome ${line})`).join(' ')}"
echo "report ${IDENTITY} $(cat ../state) $(node index.js) $elsewhere"
sleep infinity`;

let daemon: TestDaemon;
let internet: MockInternet;
let project: string;
let program: ChildProcess | undefined;

const ok = (line: string): string => daemon.ok(line.split(' '), { client: 'ours' }).trim();
const inTeam = (line: string): string => ok(`${line} --project team`);
const example = (): string => join(project, 'node_modules/incus-ts-client/examples/fork-agents.mjs');
const inPool = (kind: string): string[] => readdirSync(join(daemon.dir, 'storage-pools/pool', kind));

beforeAll(async () => {
  project = projectWithLibrary();
  internet = await MockInternet.start(['git.test', 'npm.test', 'other.test']);
  await serveCodeHosts(internet);
  daemon = await TestDaemon.start({ name: 'agents' });
  const image = execFileSync(process.execPath, ['test/fixtures/images/debian-git-npm.mjs'], { cwd: ROOT, encoding: 'utf8' }).trim();
  expect(await daemon.incusInBackground(['image', 'import', image, '--alias', 'debian'])).toBe(0);
  ok(`config set egress.nameservers=${INTERNET_ADDRESS} core.https_address=127.0.0.1:${await freePort()}`);
  ok(`storage create pool ${whyNoBtrfs() === undefined ? 'btrfs size=4GiB' : 'dir'}`);
  ok('network create agents0 ipv4.address=10.118.0.1/24 ipv4.nat=true ipv6.address=none raw.dnsmasq=no-resolv');
  ok('project create team -c features.images=false -c restricted=true -c limits.instances=11 -c lifetime.max=1h');
  // The mock is on the host's own subnet.
  ok(`project set team egress.allow=git.test,npm.test restricted.networks.reach=${INTERNET_ADDRESS}`);
  inTeam('storage volume create pool work');
  inTeam('profile device add default root disk path=/ pool=pool');
  inTeam('profile device add default work disk path=/work pool=pool source=work');
  inTeam('profile device add default eth0 nic network=agents0');
});

afterAll(async () => {
  program?.kill('SIGKILL');
  internet?.dispose();
  await daemon?.dispose();
  rmSync(project, { recursive: true, force: true });
});

test('the program has under 30 lines, and the forbidden hosts answer a client without a list', () => {
  expect(readFileSync(example(), 'utf8').split('\n').length).toBeLessThan(30);
  for (const line of ELSEWHERE) expect(execFileSync('env', internet.asClient(process.pid, line), { encoding: 'utf8' })).toContain('HEAD');
});

test('ten forks with their own identity use git and npm, and are refused elsewhere', async () => {
  const token = ok('config trust add agents --restricted --projects team --quiet');
  const args = ['team', 'debian', 'git.test,npm.test', setupOf(readFileSync(internet.certificateFile, 'utf8')), JOB];
  const started = spawn(process.execPath, [example(), ...args], { cwd: project, env: { INCUS_TOKEN: token } });
  program = started;
  const output = { stdout: '', stderr: '' };
  for (const stream of ['stdout', 'stderr'] as const) started[stream].on('data', (chunk: Buffer) => (output[stream] += chunk.toString()));
  const reports = (): string[][] => [...output.stdout.matchAll(/^report (\S+) (\S+) (\S+) (.*)\n/gm)].map((match) => match.slice(1));
  await until(() => reports().length === 11 || started.stderr.readableEnded, 150_000, 'the reports of all forks');
  expect(output.stderr).toBe('');
  expect(reports().map((report) => report[3])).toEqual(['base', ...Array<string>(10).fill('prepared hello refused refused refused')]);
  for (const column of [0, 1, 2]) expect(new Set(reports().map((report) => report[column])).size).toBe(11);
  const { refused } = JSON.parse(inTeam(`egress ${reports()[1]?.[0]} --format json`)) as InstanceEgress;
  expect(refused.map(({ destination }) => destination)).toContain('other.test');
});

test('after the program is killed, its instances expire with their volumes and commands', async () => {
  expect(inPool('containers')).toHaveLength(11);
  program?.kill('SIGKILL');
  await until(() => inPool('containers').length === 0 && inPool('custom').length === 1, 60_000, 'the expiry', 1_000);
  expect([inTeam('list -f csv'), inTeam('storage volume list pool type=custom -f csv -c n')]).toEqual(['', 'work']);
  expect(execFileSync('ps', ['-eww', '-o', 'args='], { encoding: 'utf8' })).not.toContain('team_agent-');
});
