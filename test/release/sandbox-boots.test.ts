/** What "ready" means with systemd, and in a VM with cloud-init. That VM also has an egress list, and is forked. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { connect, type Incus } from '@incus/client/index.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { debianImage } from '../fixtures/images/images.js';
import { machineFiles } from '../fixtures/machine.js';
import { INTERNET_ADDRESS, MockInternet } from '../fixtures/mock-internet.js';

/** For two boots under software emulation. */
const BOOT_S = 900;
jest.setTimeout(2 * BOOT_S * 1000);

const CHECK = ['sh', '-c', 'systemctl is-system-running; cat /tmp/job; getent ahostsv4 _gateway.incus'];
const READY = /^(running|degraded)\npushed\n10\.117\.75\.1 /;

const IDENTITY = 'cat /etc/machine-id; journalctl -b -n 1 -o cat --output-fields=_MACHINE_ID; hostname; hostname -I';
const TRAFFIC = `for host in good.test other.test ${INTERNET_ADDRESS}; do
  page=$(exec 3<>/dev/tcp/$host/80 && printf 'GET / HTTP/1.0\\r\\nHost: %s\\r\\n\\r\\n' $host >&3 && tail -n 1 <&3 | tr -d '\\r')
  printf %s "\${page:- refused}"
done`;

let internet: MockInternet;
let daemon: TestDaemon;
let incus: Incus;

const ok = (line: string): string => daemon.ok(line.split(' '), { client: 'ours', timeoutMs: BOOT_S * 1000 });
const before = (name: string): Promise<unknown> => incus.instances.files(name).write('/tmp/job', 'pushed\n');
const bash = async (name: string, script: string): Promise<string> =>
  (await incus.instances.run(name, ['bash', '-c', script])).stdout.trim();

beforeAll(async () => {
  internet = await MockInternet.start(['good.test']);
  await internet.serveDefaults();
  daemon = await TestDaemon.start({ name: 'sandbox-boots', environment: { INCUS_AGENT_PATH: machineFiles().agents } });
  ok(`config set egress.nameservers=${INTERNET_ADDRESS}`);
  ok('storage create pool dir');
  ok('network create boots0 ipv4.address=10.117.75.1/24 ipv4.nat=true ipv6.address=none raw.dnsmasq=no-resolv');
  ok('profile device add default root disk path=/ pool=pool');
  ok('profile device add default eth0 nic network=boots0 name=eth0');
  incus = await connect({ socket: `${daemon.dir}/unix.socket` });
});

afterAll(async () => {
  incus?.close();
  internet.dispose();
  await daemon.dispose();
});

test('with systemd, a file in /tmp stays, names resolve, and a unit that hangs is named', async () => {
  ok(`image import ${(await debianImage({ compression: 'gz' })).metadataPath} --alias debian`);
  expect((await incus.instances.runOnce('debian', CHECK, { before })).stdout).toMatch(READY);
  ok('launch debian server');
  ok('wait server ready');
  await before('server');
  expect((await incus.instances.run('server', CHECK)).stdout).toMatch(READY);
  const unit = '[Service]\nType=oneshot\nExecStart=/bin/sleep 600\n[Install]\nWantedBy=multi-user.target\n';
  await incus.instances.files('server').write('/etc/systemd/system/stuck.service', unit);
  await bash('server', 'systemctl enable stuck');
  ok('restart --force server');
  await expect(incus.instances.ready('server', { timeout: 20 })).rejects.toThrow(/and waits for .*stuck\.service/);
  ok('delete --force server');
});

async function expectOnlyAllowedNames(name: string): Promise<void> {
  expect(await bash(name, TRAFFIC)).toBe('good.test refused refused');
  const { refused } = await incus.instances.egress(name);
  expect(refused.map(({ destination }) => destination)).toEqual(expect.arrayContaining(['other.test', INTERNET_ADDRESS]));
}

test('a run in a VM waits for cloud-init, its fork has its own identity, and both keep to their egress list', async () => {
  const made = execFileSync(process.execPath, [join(import.meta.dirname, '../fixtures/images/debian-machine.mjs')], { encoding: 'utf8' });
  const { metadata, rootfs } = JSON.parse(made) as { readonly metadata: string; readonly rootfs: string };
  ok(`image import ${metadata} ${rootfs} --alias vm`);
  const config = {
    'cloud-init.user-data': '#cloud-config\nruncmd:\n  - echo configured >/root/done',
    'egress.allow': 'good.test',
    'security.secureboot': 'false',
  };
  let ofParent: string[] = [];
  const after = async (name: string): Promise<void> => {
    await expectOnlyAllowedNames(name);
    ofParent = (await bash(name, IDENTITY)).split('\n');
    // A new seed for cloud-init would cost the fork a further boot.
    ok(`query -X PUT /1.0/instances/${name}/metadata -d {"architecture":"x86_64","creation_date":1,"templates":{}}`);
    await bash(name, 'echo unsynced >/root/late; echo "127.0.1.1 $(hostname)" >>/etc/hosts');
    const { status, stderr } = daemon.incus(['fork', name, 'twin'], { client: 'ours', timeoutMs: BOOT_S * 1000 });
    expect({ status, stderr }).toEqual({ status: 0, stderr: expect.not.stringContaining('Could not') });
  };
  const options = { type: 'virtual-machine', config, before, after, readyTimeout: BOOT_S } as const;
  expect((await incus.instances.runOnce('vm', ['cat', '/tmp/job', '/root/done'], options)).stdout).toBe('pushed\nconfigured\n');

  await incus.instances.ready('twin', { timeout: BOOT_S });
  const id = ok('config get twin volatile.uuid').trim().replaceAll('-', '');
  const ofFork = (await bash('twin', IDENTITY)).split('\n');
  expect(ofFork).toEqual([id, id, 'twin', expect.stringMatching(/^10\.117\.75\./)]);
  expect(ofParent.filter((line) => !ofFork.includes(line))).toHaveLength(ofFork.length);
  expect(await bash('twin', 'cat /root/late; tail -n 1 /etc/hosts')).toBe('unsynced\n127.0.1.1 twin');
  await expectOnlyAllowedNames('twin');
  ok('delete --force twin');
  expect(await incus.instances.list()).toEqual([]);
});
