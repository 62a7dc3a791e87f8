/** A VM is made from an uploaded ISO in the browser, and shows its screen there. */
import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Visitor } from '../fixtures/console/browser.js';
import { ConsoleBed, withBrowser } from '../fixtures/console/console-bed.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { machineFiles, machinesAreUsable } from '../fixtures/machine.js';
import { describeIf } from '../fixtures/skip.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

const LIT_PIXELS = `(() => {
  const canvas = document.querySelector('.screen-frame canvas');
  if (!canvas?.width) return 0;
  return canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height).data.filter((value, index) => index % 4 === 1 && value > 128).length;
})()`;

(machinesAreUsable() ? withBrowser : describeIf(false, 'needs root and QEMU on x86_64'))('a VM in the console', () => {
  let daemon: TestDaemon;
  let bed: ConsoleBed;
  let admin: Visitor;

  beforeAll(async () => {
    process.env['INCUS_AGENT_PATH'] = machineFiles().agents;
    daemon = await TestDaemon.start({ name: 'console-screen' });
    daemon.ok(['config', 'set', `core.https_address=127.0.0.1:${await freePort()}`]);
    daemon.ok(['storage', 'create', 'default', 'dir']);
    daemon.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default']);
    daemon.ok(['profile', 'set', 'default', 'security.secureboot=false', 'limits.memory=256MiB']);
    bed = await ConsoleBed.start(daemon);
    admin = await bed.logIn(daemon);
  });

  afterAll(async () => {
    daemon.incus(['delete', '--force', 'desktop']);
    daemon.incus(['storage', 'volume', 'delete', 'default', 'My-Installer-1']);
    await daemon.dispose();
    await bed.dispose();
  });

  test('task 3: VM from an uploaded ISO. It boots from an uploaded ISO, shares its screen, and gives its text console to one browser at a time', async () => {
    const [directory, iso] = [join(daemon.dir, 'media'), join(daemon.dir, 'My Installer (1).iso')];
    mkdirSync(directory);
    copyFileSync(machineFiles().disk, join(directory, 'efi.img'));
    const sectors = String(statSync(machineFiles().disk).size / 512);
    execFileSync('genisoimage', ['-quiet', '-o', iso, '-b', 'efi.img', '-no-emul-boot', '-boot-load-size', sectors, directory]);

    await admin.go('/create-instance');
    await admin.fill('Name', 'desktop');
    await admin.click('VM from an ISO');
    await admin.page.getByLabel('ISO file').setInputFiles(iso);
    await admin.fill('Root disk', '1');
    await admin.inspect('instance-create-iso');
    await admin.click('Create and start');
    await admin.sees(/^Connected$/);
    await until(async () => (await admin.page.evaluate<number>(LIT_PIXELS)) > 2000, 60_000, "the firmware's picture", SLOW_POLL_MS);
    await admin.inspect('instance-screen');
    expect(daemon.ok(['config', 'device', 'get', 'desktop', 'installer', 'source']).trim()).toBe('My-Installer-1');

    const second = await bed.logIn(daemon);
    await second.go('/instances/desktop/screen');
    await second.sees(/^Connected$/);
    await admin.sees(/^Connected$/);
    for (const visitor of [admin, second]) {
      await visitor.click('Terminal');
      await visitor.click('Text console');
      await visitor.sees(visitor === admin ? /^Connected$/ : 'already connected');
    }
    await second.click('Take it over');
    await second.sees(/^Connected$/);
    await admin.sees(/^Disconnected$/);
    await Promise.all([admin.close(), second.close()]);
  }, 300_000);
});
