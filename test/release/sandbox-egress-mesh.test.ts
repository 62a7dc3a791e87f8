import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { InstanceEgress } from '@incus/api/instances/egress.js';
import { MeshPair } from '../fixtures/mesh-pair.js';
import { INTERNET_ADDRESS, MockInternet } from '../fixtures/mock-internet.js';
import { until } from '../fixtures/until.js';

/** `egress.allow` in a cluster with a mesh network. Each test builds on those before it. */

jest.setTimeout(400_000);
let mesh: MeshPair;
let internet: MockInternet;

const ok = (line: string): string => mesh.pair.ok(...line.split(' '));
const get = (guest: string, target: string): string => mesh.inGuest(guest, `timeout 3 wget -qO- http://${target}`).stdout;
const stateOf = (name: string): InstanceEgress => JSON.parse(ok(`query /1.0/instances/${name}/x-egress`)) as InstanceEgress;
const untilAllowed = (): Promise<void> => until(() => get('box', 'good.test') === 'good.test', 5_000, 'an allowed name');

beforeAll(async () => {
  mesh = await MeshPair.start('ipv4.address=10.77.0.1/24', 'ipv4.nat=true', 'ipv6.address=none', 'raw.dnsmasq=no-resolv');
  internet = await MockInternet.start(['good.test'], [mesh.pair.lan.on(0), mesh.pair.lan.on(1)]);
  await internet.serveDefaults();
  ok(`config set egress.nameservers=${INTERNET_ADDRESS}`);
  await mesh.launch('box', 'm2', '-c', 'egress.allow=good.test,host1.test');
  await mesh.launch('free', 'm1');
});
afterAll(async () => {
  try {
    // A gateway ends with its last guest.
    ok('stop --all --force');
  } finally {
    internet.dispose();
    await mesh.dispose();
  }
});

test("a guest answers neighbours on other members, and reaches neither them nor the members' addresses", () => {
  for (const name of ['box', 'free']) ok(`exec ${name} -- httpd -h /etc`);
  expect(get('box', 'good.test')).toBe('good.test');
  expect(get('free', `${mesh.addressOf('box')}/hostname`)).toBe('box');
  expect(mesh.onHost('m1', `curl -qfs -m 3 --noproxy '*' ${mesh.addressOf('box')}/hostname`).stdout).toBe('box');
  for (const target of [`${mesh.addressOf('free')}/hostname`, INTERNET_ADDRESS, 'host1.test']) expect(get('box', target)).toBe('');
  expect(stateOf('box').refused).toContainEqual(expect.objectContaining({ destination: 'host1.test', reason: 'private' }));
  expect(stateOf('box').dropped_packets).toBeGreaterThan(0);
});

test('a guest reaches an instance of a different member that its list names', () => {
  ok('config set box egress.allow=good.test,host1.test,@free:80');
  expect(get('box', 'free/hostname')).toBe('free');
  ok('config set box egress.allow=good.test,host1.test');
  expect(get('box', 'free/hostname')).toBe('');
});

test('a route serves the guest from each member', async () => {
  ok('config set ingress.address=0.0.0.0');
  try {
    ok('route add box box.localhost');
    const request = `curl -qsk -m 3 --noproxy '*' --connect-to ::127.0.0.1: https://box.localhost/hostname`;
    for (const member of ['m1', 'm2'] as const)
      await until(() => mesh.onHost(member, request).stdout === 'box', 5_000, `the page on ${member}`);
    ok('route remove box box.localhost');
  } finally {
    ok('config unset ingress.address');
  }
});

test("a project's list is in effect on all members when the command returns", () => {
  ok('project set default egress.allow=none');
  expect([get('box', 'good.test'), get('free', INTERNET_ADDRESS)]).toEqual(['', '']);
  ok('project unset default egress.allow');
  expect([get('box', 'good.test'), get('free', INTERNET_ADDRESS)]).toEqual(['good.test', INTERNET_ADDRESS]);
});

test('a hot-plugged NIC gets its list with its address', async () => {
  ok('config device add box eth0 none');
  ok('config device remove box eth0');
  ok('exec box -- /etc/rc');
  await untilAllowed();
  expect(get('box', INTERNET_ADDRESS)).toBe('');
});

test('the list follows a move', async () => {
  ok('stop --force box');
  ok('move box --target m1');
  ok('start box');
  await untilAllowed();
  expect(get('box', INTERNET_ADDRESS)).toBe('');
  expect(existsSync(join(mesh.pair.member('m2').dir, 'run/egress.member'))).toBe(false);
});

test('the tap device of a VM is closed from its start', () => {
  ok('create vm --empty --vm --target m2 -c egress.allow=good.test -c limits.memory=256MiB -c security.secureboot=false');
  ok('start vm');
  const tap = ok('config get vm volatile.eth0.host_name').trim();
  expect(mesh.onHost('m2', `tc filter show dev ${tap} ingress`).stdout).toContain('pref 116 bpf');
  expect(mesh.onHost('m2', 'nft list table bridge incus').stdout).toContain(`iifname != "${tap}" accept`);
  ok('stop --force vm');
  expect(mesh.onHost('m2', 'nft list ruleset').stdout).not.toContain('chain egress.');
});
