import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { Image } from '@incus/api/images/image.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { PROXIED_HOST } from '../fixtures/company-certificate.js';
import { type Client, stockClient, stockClient70, TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { archive, METADATA_YAML } from '../fixtures/images/hand-made-tar.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { OciRegistry, type TestImage } from '../fixtures/oci-registry.js';
import { startOvnDaemon } from '../fixtures/ovn-daemon.js';
import { ovnMissing, OvnStack } from '../fixtures/ovn-stack.js';
import { testIf, testUnless } from '../fixtures/skip.js';
import { startStock70, stockDaemon70 } from '../fixtures/stock-daemon-70.js';
import { until } from '../fixtures/until.js';

/** OCI images beyond the first launch: other clients and servers, hostile images, and the kinds of networks. Needs root. */

jest.setTimeout(120_000);

const CLIENTS: readonly Client[] = ['ours', ...(stockClient() ? ['stock' as const] : []), ...(stockClient70() ? ['7.0' as const] : [])];

let registry: OciRegistry;
let daemon: TestDaemon;

const on = (server: TestDaemon, line: string, ...more: string[]): string =>
  server.ok([...line.split(' '), ...more], { client: 'ours', env: registry.environment });
const ok = (line: string, ...more: string[]): string => on(daemon, line, ...more);
const refusal = (line: string): string => daemon.incus(line.split(' '), { client: 'ours', env: registry.environment }).stderr;
const inside = (name: string, script: string, server = daemon): string => on(server, `exec ${name} -- sh -c`, script);
async function shows(name: string, script: string, pattern: RegExp, server = daemon): Promise<void> {
  let seen = '';
  const isShown = (): boolean => pattern.test((seen = inside(name, `${script}; true`, server)));
  await until(isShown, 4_000, `${pattern} in ${name}`).catch(() => expect(`${name}: ${seen}`).toMatch(pattern));
}
const logged = (name: string, text: string): Promise<void> =>
  until(() => ok(`console ${name} --show-log`).includes(text), 4_000, `"${text}" on the console of ${name}`);
const configOf = (name: string): Instance['config'] => (JSON.parse(ok(`query /1.0/instances/${name}`)) as Instance).config;
const leases = (): string[] => readFileSync(join(daemon.dir, 'networks/ocibr6/dnsmasq.leases'), 'utf8').split('\n');
const leaseEnds = (): number[] => leases().flatMap((line) => (line.includes(' leased ') ? [Number.parseInt(line, 10)] : []));

beforeAll(async () => {
  registry = await OciRegistry.start();
  registry.publish('app', 'latest', { config: { Env: ['PATH=/bin', 'HELLO=world'], Healthcheck: { Test: ['CMD', 'true'] } } });
  daemon = await TestDaemon.start({ name: 'oci', environment: registry.environment });
  ok('storage create default dir');
  ok('profile device add default root disk path=/ pool=default');
  ok('network create ocibr0 ipv4.address=10.132.0.1/24 ipv6.address=fd42:132::1/64 dns.search=a.example,b.example');
  ok(
    'network create ocibr6 ipv4.address=10.133.0.1/24 ipv6.address=fd42:133::1/64 ipv6.dhcp.stateful=true ipv4.dhcp.expiry=2m ipv6.dhcp.expiry=2m',
  );
  for (const client of CLIENTS) if (client !== 'stock') daemon.ok(['remote', 'add', 'test', registry.url, '--protocol=oci'], { client });
  // The client of 6.0.4 uses such a remote, but refuses to add one.
  mkdirSync(join(daemon.dir, 'client-stock'), { recursive: true });
  copyFileSync(join(daemon.dir, 'client-ours/config.yml'), join(daemon.dir, 'client-stock/config.yml'));
  // The last test needs its leases to be a minute old.
  ok('launch test:app leased --network ocibr6');
});

afterAll(async () => {
  await daemon.dispose();
  await registry.stop();
});

test.each(CLIENTS)('the client "%s" inspects, copies and launches an image', (client) => {
  const name = `by-${client.replace('.', '')}`;
  const run = (line: string): string => daemon.ok(line.split(' '), { client, env: registry.environment });
  registry.publish(name, '1', { files: { name } });
  expect(run(`image info test:${name}:1`)).toContain('type: oci');
  run(`image copy test:${name}:1 local: --alias ${name}`);
  run(`launch ${name} ${name}`);
  expect(run(`exec ${name} -- cat /name`)).toBe(name);
  run(`launch test:app ${name}-app`);
  expect(run('list -f csv -c nt')).toContain(`${name}-app,CONTAINER${client === 'stock' ? '' : ' (APP)'}`);
  run(`delete --force ${name} ${name}-app`);
});

describe('images', () => {
  const refusalOf = (image: TestImage): string => {
    registry.publish('bad', 'latest', image);
    return refusal('image copy test:bad local:');
  };

  test('an index gives the image of this host, also by its digest', () => {
    const { digest } = registry.publishIndex('multi', '1', [{ architecture: 's390x' }, { files: { which: 'native' } }]);
    ok(`launch test:multi@${digest} multi`);
    expect(inside('multi', 'cat /which')).toBe('native');
    expect(refusalOf({ architecture: 's390x' })).toContain('only for s390x');
    expect(refusal('launch test:missing x')).toContain('manifest unknown');
    expect(refusal('launch test:app x --vm')).toContain('only supported for containers');
  });

  test('a layer or a manifest that does not match its digest is refused', () => {
    const { digest, layers } = registry.publish('forged', 'latest', { files: { a: 'forged' } });
    registry.tamper(layers[1]?.digest ?? '', (layer) => Buffer.concat([layer.subarray(0, 4), Buffer.from('time'), layer.subarray(8)]));
    expect(refusal('image copy test:forged local:')).toMatch(/digest did not match/i);
    registry.tamper(digest, (manifest) => Buffer.concat([manifest, Buffer.from(' ')]));
    expect(refusal(`image copy test:forged@${digest} local:`)).toMatch(/does not match.*digest/);
  });

  test('names that leave the tree and huge files are refused, and leave nothing behind', () => {
    expect(refusalOf({ layers: [[{ name: '../escape' }]] })).toContain('points upwards');
    expect(refusalOf({ layers: [[{ name: 'link', type: '1', link: '../../escape' }]] })).toContain('points upwards');
    expect(refusalOf({ layers: [[{ name: 'huge', claimedSize: 4 * 1024 ** 3 }]] })).toContain('expand to more than');
    expect(readdirSync(join(daemon.dir, 'images')).filter((name) => name.startsWith('incus_build_'))).toEqual([]);
  });

  test('links stay inside, whiteouts apply, and device nodes are dropped', () => {
    const outside = join(daemon.dir, 'outside');
    mkdirSync(outside);
    const first = [
      { name: 'out', type: '2', link: outside },
      { name: 'etc/resolv.conf', type: '2', link: `${outside}/resolv.conf` },
      { name: 'var/null', type: '3', device: [1, 3] as const },
      { name: 'var/old' },
      { name: 'var/kept' },
    ];
    registry.publish('links', 'latest', { layers: [first, [{ name: 'out/written', data: 'inside' }, { name: 'var/.wh.old' }]] });
    ok('launch test:links links');
    expect(inside('links', 'cat /out/written /etc/resolv.conf; ls /var')).toBe('insideoptions edns0\nkept\n');
    expect(readdirSync(outside)).toEqual([]);
  });

  test('the hooks and mounts of an uploaded config.json have no effect', () => {
    const [file, marker] = [join(daemon.dir, 'upload.tar'), join(daemon.dir, 'hooked')];
    const config = {
      process: { args: ['/busybox', 'sleep', '1000'], cwd: `/\nlxc.hook.pre-start = touch ${marker}` },
      hooks: { prestart: [{ path: '/bin/touch', args: ['touch', marker] }] },
      mounts: [{ type: 'tmpfs', source: daemon.dir, destination: '/host', options: ['bind'] }],
    };
    const program = { name: 'rootfs/busybox', data: readFileSync('/bin/busybox'), mode: 0o755 };
    writeFileSync(
      file,
      archive({ name: 'metadata.yaml', data: METADATA_YAML }, { name: 'config.json', data: JSON.stringify(config) }, program),
    );
    ok(`image import ${file} --alias uploaded`);
    ok('launch uploaded uploaded');
    expect(ok('exec uploaded -- /busybox ls /')).not.toContain('host');
    expect(existsSync(marker)).toBe(false);
  });

  test('a restricted project launches images from its servers only', () => {
    ok('project create tenant -c restricted=true -c restricted.images.servers=registry.invalid');
    ok('profile device add default root disk path=/ pool=default --project tenant');
    expect(refusal('launch test:app x --project tenant')).toContain("isn't allowed in this project");
    ok(`project set tenant restricted.images.servers=localhost:${registry.port}`);
    ok('launch test:app x --project tenant');
    expect(ok('exec x --project tenant -- env')).toContain('HELLO=world');
    daemon.ok(['project', 'delete', 'tenant', '--force'], { client: 'ours', input: 'yes\n' });
  });

  test('downloads go through core.proxy_https', async () => {
    const asked = new Set<string | undefined>();
    const proxy = createServer().on('connect', ({ url }, client) => {
      asked.add(url);
      const server = connect(registry.port, '127.0.0.1', () => client.write('HTTP/1.1 200 OK\r\n\r\n'));
      client
        .on('error', () => server.destroy())
        .pipe(server.on('error', () => client.destroy()))
        .pipe(client);
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    ok(`config set core.proxy_https=http://127.0.0.1:${(proxy.address() as AddressInfo).port}`);
    ok(`remote add far https://${PROXIED_HOST} --protocol=oci`);
    const status = await daemon.incusInBackground(['image', 'copy', 'far:app', 'local:']);
    ok('config unset core.proxy_https');
    proxy.close();
    expect([status, ...asked]).toEqual([0, `${PROXIED_HOST}:443`]);
  });

  test('a copy, a backup and a published image are application containers too', () => {
    ok('create test:app origin');
    ok('copy origin copied');
    ok(`export origin ${daemon.dir}/origin.tar.gz`);
    ok(`import ${daemon.dir}/origin.tar.gz restored`);
    ok('publish origin --alias published');
    ok('create published republished');
    for (const name of ['copied', 'restored', 'republished']) {
      ok(`start ${name}`);
      expect(inside(name, 'ps')).toContain('sleep 86400');
      expect(configOf(name)).toMatchObject({ 'volatile.container.oci': 'true', 'image.oci.healthcheck.command': '["true"]' });
      expect(configOf(name)['volatile.oci.image_config']).toContain('HELLO');
      ok(`delete --force ${name}`);
    }
  });
});

describe('containers', () => {
  test('a privileged container with a read-only root runs, with a network', async () => {
    ok('launch test:app fixed --network ocibr0 -c security.privileged=true -d root,readonly=true');
    await shows('fixed', 'ip -4 address; touch /dev/shm/a && echo shared', /10\.132\.0\..*shared/s);
  });

  test('an init system is the first process, and gets the stop signal of its image', async () => {
    const init = `#!/bin/sh\ntrap 'echo halted; exit' USR2\necho "pid $$"\nwhile :; do sleep 1 & wait; done\n`;
    registry.publish('init', 'latest', { files: { init }, config: { Entrypoint: ['/init'], StopSignal: 'SIGUSR2' } });
    ok('launch test:init init');
    await logged('init', 'pid 1');
    ok('stop init --timeout 20');
    await logged('init', 'halted');
  });

  test('boot.autorestart starts a command again that has failed', async () => {
    ok(
      'launch test:app again -c boot.autorestart=true -c',
      `oci.entrypoint=sh -c 'test -e /ran || { touch /ran; exit 3; }; echo second; sleep 1000'`,
    );
    await logged('again', 'second');
  });

  test('a system container refuses the keys of application containers', () => {
    ok('create --empty plain -c oci.cwd=/');
    expect(refusal('start plain')).toContain('"oci.cwd" is only supported on OCI containers');
    ok('config unset plain oci.cwd');
    ok('config device add plain eth0 nic network=ocibr0 ipv4.address=10.132.0.77/24');
    expect(refusal('start plain')).toContain('A CIDR value for "ipv4.address" is only supported on OCI containers');
  });
});

describe('networks', () => {
  test('a filtered NIC that is added while it runs gets addresses, and follows a change to static ones', async () => {
    ok('launch test:app plugged');
    await shows('plugged', 'ip address', /inet 127\.0\.0\.1/);
    ok('config device add plugged eth0 nic network=ocibr0 security.ipv4_filtering=true');
    await shows(
      'plugged',
      'ip address; cat /etc/resolv.conf',
      /10\.132\.0\..*fd42:132:.*nameserver 10\.132\.0\.1\n.*search a\.example b\.example/s,
    );
    ok('config device set plugged eth0 ipv4.address=10.132.0.5/24 ipv4.gateway=none ipv6.address=fd42:132::5/64 ipv6.gateway=fd42:132::1');
    const seen = inside('plugged', 'ip address; ip route; ip -6 route; ping -c1 10.132.0.1');
    expect(seen.match(/inet 10\S+|inet6 fd\S+|default via \S+/g)).toEqual([
      'inet 10.132.0.5/24',
      'inet6 fd42:132::5/64',
      'default via fd42:132::1',
    ]);
    ok('create test:app rival --network ocibr0 -d eth0,ipv4.address=10.132.0.5');
    expect(refusal('start rival')).toContain('IP address "10.132.0.5" already defined');
  });

  testUnless(ovnMissing())('OVN gives addresses of both families, a route and DNS servers', async () => {
    const stack = await OvnStack.start();
    await networkedBusyboxImage(stack.dir);
    const server = await startOvnDaemon(stack, stack.dir);
    try {
      mkdirSync(join(server.dir, 'client-ours/servercerts'), { recursive: true });
      writeFileSync(join(server.dir, 'client-ours/servercerts/test.crt'), registry.certificate);
      on(server, `remote add test ${registry.url} --protocol=oci`);
      on(
        server,
        'network create blue --type=ovn ipv4.address=10.118.0.1/24 ipv6.address=fd42:118::1/64 ipv4.nat=true ipv6.nat=true ipv6.dhcp.stateful=true',
      );
      on(server, 'launch test:app blue --network blue');
      // The switch in user space does not complete checksums that the kernel leaves to a network card.
      const { pid } = JSON.parse(on(server, 'query /1.0/instances/blue/state')) as { pid: number };
      execFileSync('nsenter', ['-t', String(pid), '-n', 'ethtool', '-K', 'eth0', 'tx', 'off'], { stdio: 'ignore' });
      await shows(
        'blue',
        'ip address; ip route; cat /etc/resolv.conf',
        /10\.118\.0\.2\/24.*fd42:118:\S+\/128.*default via 10\.118\.0\.1.*nameserver/s,
        server,
      );
    } finally {
      await server.dispose();
      await stack.stop();
    }
  });
});

testIf(stockDaemon70() !== undefined, 'needs INCUS_STOCK_DAEMON_70')(
  'images, backups and copies go to stock Incus 7.0 and back',
  async () => {
    const stock = await startStock70('oci-stock', registry.environment);
    try {
      const address = `127.0.0.1:${await freePort()}`;
      on(stock, `config set core.https_address=${address}`);
      ok(`config set core.https_address=127.0.0.1:${await freePort()}`);
      ok(`remote add stock ${on(stock, 'config trust add test --quiet').trim().split('\n').pop() ?? ''}`);
      registry.publish('shared', 'latest', { config: { Env: ['PATH=/bin', 'HELLO=stock'] } });
      ok('image copy test:shared local: --alias ours');
      ok('image copy ours stock: --alias ours');
      ok('image copy test:shared stock: --alias theirs --public');
      ok('launch stock:ours stock:of-image');
      ok('create ours sent');
      ok('copy sent stock:copied');
      ok('create test:app checked');
      ok(`export checked ${daemon.dir}/sent.tar.gz`);
      ok(`import stock: ${daemon.dir}/sent.tar.gz imported`);
      ok('launch stock:theirs of-stock-image');
      ok('create stock:theirs stock:theirs');
      ok(`export stock:theirs ${daemon.dir}/theirs.tar.gz`);
      ok(`import ${daemon.dir}/theirs.tar.gz of-stock-backup`);
      ok('move stock:theirs moved');
      ok('start stock:copied stock:imported of-stock-backup moved');
      for (const name of ['stock:of-image', 'stock:copied', 'stock:imported', 'of-stock-image', 'of-stock-backup', 'moved'])
        await shows(name, 'ps; env', /sleep 86400.*HELLO=/s);
      ok('image copy stock:theirs local:');
      const images = JSON.parse(ok('query /1.0/images?recursion=1')) as Image[];
      expect(images.filter(({ update_source: source }) => source?.alias === 'theirs')).toHaveLength(1);
    } finally {
      await stock.dispose();
    }
  },
);

test('leases of both families are renewed while the daemon is down', async () => {
  await shows('leased', 'ip address', /10\.133\.0\..*fd42:133:\S+\/128/s);
  await daemon.crash();
  const before = leaseEnds();
  expect(before).toHaveLength(2);
  await until(() => leaseEnds().filter((end, at) => end > (before[at] ?? 0)).length === 2, 15_000, 'both leases to be renewed');
});
