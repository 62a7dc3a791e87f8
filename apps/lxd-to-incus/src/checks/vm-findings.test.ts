import { expect, test } from '@jest/globals';
import { architectureId } from '@incus/api/values/architecture.js';
import { judgeMachines, type Machine } from './vm-findings.js';

const vm = (name: string, more: Partial<Machine> = {}): Machine => ({
  ...{ name, project: 'default', architecture: architectureId('x86_64'), stateful: false, hasStatefulSnapshots: false },
  ...{ expandedConfig: {}, expandedDevices: {}, ...more },
});

const judged = (machines: readonly Machine[], ...missing: string[]): string[] =>
  judgeMachines(machines, {
    architecture: 'x86_64',
    checks: missing.map((name) => ({ area: 'vms', name, status: 'warning', detail: '', advice: `get ${name}` })),
  }).map(({ kind, about, advice }) => `${kind} ${about}: ${advice}`);

const share = (bus: string): Partial<Machine> => ({
  expandedDevices: { data: { type: 'disk', source: '/srv', path: '/srv', 'io.bus': bus } },
});

test('a missing QEMU is one obstacle that names ten VMs and counts the others', () => {
  const findings = judged(
    Array.from({ length: 12 }, (_, index) => vm(`v${index}`)),
    'qemu',
  );
  expect(findings).toEqual([expect.stringMatching(/^obstacle VMs "v0", .*"v9" and 2 more: get qemu$/)]);
});

test('missing firmware and tools block only the VMs that use them', () => {
  const machines = [
    vm('secure', { project: 'shop' }),
    vm('bios', { expandedConfig: { 'security.csm': 'true', 'security.secureboot': 'false' } }),
    vm('tpm', { expandedConfig: { 'security.secureboot': 'false' }, expandedDevices: { tpm: { type: 'tpm' } } }),
    vm('seed', { expandedConfig: { 'raw.qemu': '-bios /b' }, expandedDevices: { seed: { type: 'disk', source: 'cloud-init:config' } } }),
  ];
  expect(judged(machines, 'secure-boot', 'csm', 'swtpm', 'genisoimage', 'virtiofsd', 'spice')).toEqual([
    'obstacle VM "shop/secure": get secure-boot',
    'obstacle VM "bios": get csm',
    'obstacle VM "tpm": get swtpm',
    'obstacle VM "seed": get genisoimage',
  ]);
});

test('a missing agent or virtiofsd is a change, unless 9p cannot stand in', () => {
  const windows = vm('win', { expandedConfig: { 'image.os': 'Windows' } });
  expect(
    judged([vm('auto', share('')), vm('fs', share('virtiofs')), vm('old', share('9p')), windows], 'virtiofsd', 'windows-agent'),
  ).toEqual(['obstacle VM "fs": get virtiofsd', 'change VM "auto": get virtiofsd', 'change VM "win": get windows-agent']);
});

test('a different architecture and saved state are obstacles, and stateful snapshots are a change', () => {
  const machines = [vm('arm', { architecture: architectureId('aarch64') }), vm('saved', { stateful: true, hasStatefulSnapshots: true })];
  expect(judged(machines)).toEqual([
    'obstacle VM "arm": Move them to a different server',
    'obstacle VM "saved": Start them there',
    'change VM "saved": ',
  ]);
});
