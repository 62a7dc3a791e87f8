/** A container that keeps its memory, in a browser. Each test begins where the last one ended. */
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { hasCriu } from '../../tools/criu.mjs';
import type { Visitor } from '../fixtures/console/browser.js';
import { ConsoleBed, withBrowser } from '../fixtures/console/console-bed.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { describeIf } from '../fixtures/skip.js';

const KEEP = 'Keep the memory of containers';

describeIf(hasCriu(), 'needs CRIU')('with CRIU', () =>
  withBrowser('the memory of a container in the console', () => {
    let cluster: FakeCluster;
    let bed: ConsoleBed;
    let admin: Visitor;
    const ok = (...args: readonly string[]): string => cluster.ok(1, ...args).trim();
    /** `/dev` is in memory. */
    const hasMemory = (): boolean => ok('exec', 'web', '--', 'ls', '/dev').includes('mark');

    beforeAll(async () => {
      cluster = await FakeCluster.startReal('console-memory', 2);
      for (const target of ['m1', 'm2']) ok('storage', 'create', 'local', 'dir', '--target', target);
      ok('storage', 'create', 'local', 'dir');
      ok('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=local');
      ok('image', 'import', (await networkedBusyboxImage(cluster.member(1).dir)).metadataPath, '--alias', 'tiny');
      ok('launch', 'tiny', 'web', '--target', 'm1');
      ok('exec', 'web', '--', 'touch', '/dev/mark');
      bed = await ConsoleBed.start(cluster.member(1));
      admin = await bed.logIn(cluster.member(1));
    });

    afterEach(() => admin.check());

    afterAll(async () => {
      ok('delete', '--force', 'web');
      for (const at of [1, 2]) await cluster.member(at).discard();
      await cluster.dispose();
      await bed.dispose();
    });

    test('doctor tries CRIU', () => {
      expect(ok('query', '/1.0/x-doctor?check=criu')).toContain('CRIU has saved and restored a container');
    });

    test('a user switches it on, hibernates the container and resumes it', async () => {
      await admin.go('/instances/web/devices');
      await admin.click('Edit system');
      await admin.select('Hibernation and live migration', 'Yes');
      await admin.submit();
      await admin.choose('More actions', 'Hibernate');
      await admin.sees('after saving its memory');
      await admin.submit();
      await admin.sees('Hibernated');
      await admin.click('Start');
      await admin.sees(/^Running$/);
      expect(hasMemory()).toBe(true);
    });

    test('the restore of a snapshot with memory warns of repeated random numbers', async () => {
      await admin.click('Snapshots');
      await admin.click('Take snapshot');
      await admin.fill('Name', 'full');
      await admin.page.getByLabel('Include the memory').check();
      await admin.submit();
      await admin.choose('Actions for full', 'Restore');
      await admin.page.getByLabel('Restore the memory too').check();
      await admin.sees('The container can repeat random numbers');
      await admin.submit();
      await admin.sees('Instance "web" can repeat random numbers');
      expect(hasMemory()).toBe(true);
    });

    test('a move keeps the memory', async () => {
      await admin.choose('More actions', 'Move');
      await admin.select('Member', 'm2');
      await admin.sees('until its memory has moved too');
      await admin.inspect('instance-move-memory');
      await admin.submit();
      expect([ok('list', '--format=csv', '--columns=sL'), hasMemory()]).toEqual(['RUNNING,m2', true]);
    });

    test('a move shows what prevents that, and can restart the container instead', async () => {
      ok('config', 'set', 'web', 'raw.lxc=lxc.tty.max=1');
      await admin.choose('More actions', 'Move');
      await admin.select('Member', 'm1');
      await admin.sees('cannot move with its memory: raw.lxc sets');
      await admin.page.getByLabel(KEEP).uncheck();
      await admin.sees('Stop instance web');
      await admin.submit();
      expect([ok('list', '--format=csv', '--columns=sL'), hasMemory()]).toEqual(['RUNNING,m1', false]);
    });
  }),
);
