import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { bootLinks, disableServices } from './services.mjs';

const etc = mkdtempSync(join(tmpdir(), 'incus-ts-etc-'));
afterAll(() => rmSync(etc, { recursive: true }));

test('the units, aliases and init scripts of new packages are disabled, and other services stay enabled', () => {
  const links = {
    'systemd/system/multi-user.target.wants/etcd.service': '/lib/systemd/system/etcd.service',
    'systemd/system/etcd2.service': '/lib/systemd/system/etcd.service',
    'systemd/system/ceph.target.requires/ceph-mon@a.service': '/lib/systemd/system/ceph-mon@.service',
    'rc2.d/S01etcd': '../init.d/etcd',
    'systemd/system/multi-user.target.wants/ssh.service': '/lib/systemd/system/ssh.service',
    'rc2.d/S01ssh': '../init.d/ssh',
  };
  for (const [link, target] of Object.entries(links)) {
    mkdirSync(dirname(join(etc, link)), { recursive: true });
    symlinkSync(target, join(etc, link));
  }
  const files = ['/usr/lib/systemd/system/etcd.service', '/lib/systemd/system/ceph-mon@.service', '/etc/init.d/etcd', '/usr/bin/ssh'];

  expect(disableServices(bootLinks(etc), files)).toEqual(['ceph-mon@', 'etcd']);
  expect(bootLinks(etc).map((link) => relative(etc, link))).toEqual(['systemd/system/multi-user.target.wants/ssh.service', 'rc2.d/S01ssh']);
  expect(readdirSync(join(etc, 'rc2.d'))).toEqual(['K01etcd', 'S01ssh']);
});
