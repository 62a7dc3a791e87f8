/** Backups are set up, a file on a data disk is deleted, and it comes back. */
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { withBrowser } from '../fixtures/console/console-bed.js';
import { addRepository, chooseOfNewestBackup, follow, scheduleAndBackUp } from '../fixtures/journeys/clicks.js';
import { BACKUP_PASSWORD, JourneyServer } from '../fixtures/journeys/journey-server.js';
import { remedyIn, shownIn } from '../fixtures/journeys/shell.js';
import { stepsOfJourney } from '../fixtures/journeys/steps.js';

jest.setTimeout(300_000);

/** The web server is not root, so it serves a file only if its owner has come back too. */
const SERVE = 'umask 077; mkdir /data/2026; echo tea >/data/2026/orders; chown -R nobody /data; httpd -u nobody -h /data';
const step = stepsOfJourney(4);
let server: JourneyServer;
const served = (file: string): string | undefined => server.lan.fetch(`${server.url(8080)}/${file}`);

beforeEach(async () => {
  server = await JourneyServer.start(4);
  await server.addImage();
  server.admin.ok(`incus admin init --minimal; incus launch -q busybox web
    incus storage volume create default files; incus storage volume attach default files web /data
    incus config device add web http proxy listen=tcp:0.0.0.0:8080 connect=tcp:127.0.0.1:80
    incus exec web -- sh -ec '${SERVE}'`);
  await server.lan.untilAnswers(`${server.url(8080)}/2026/orders`, 'tea');
});

afterEach(() => server.dispose());

test('on the command line, the file comes back with its directory, and newer files stay', async () => {
  const { admin } = server;
  const restore = 'incus backup file restore offsite web /data/2026/orders';
  const add = remedyIn(admin.refused('incus backup create offsite web'), 'add it');
  admin.write('password', BACKUP_PASSWORD);
  admin.ok(`${add.replace('DIRECTORY', await server.backupDisk('offsite'))} --password-file password`);
  const checksum = admin.ok(`incus exec web -- sh -c 'head -c 30000000 /dev/urandom >/data/large; sha256sum /data/large'`);
  admin.ok('incus protection enable web');

  admin.ok(`incus exec web -- sh -c 'rm -r /data/2026; echo milk >/data/newer'`);
  expect(served('2026/orders')).toBeUndefined();
  admin.ok(restore);
  expect([served('2026/orders'), served('newer')]).toEqual(['tea', 'milk']);

  admin.ok(`incus exec web -- sh -c 'echo garbage >/data/2026/orders'`);
  const flag = shownIn(admin.refused(restore), /repeat the command with (\S+)/);
  expect(served('2026/orders')).toBe('garbage');
  admin.ok(`${restore} ${flag}`);
  expect(served('2026/orders')).toBe('tea');

  // A container that lacks a file may not start.
  admin.ok('incus file delete web/data/large; incus stop --force web; incus backup file restore offsite web /data/large');
  expect(admin.ok('incus start web; incus exec web -- sha256sum /data/large')).toBe(checksum);
});

withBrowser('in the browser', () => {
  test('the file comes back while the container runs', async () => {
    const admin = await server.browser();
    await step(admin, 'no repository', async () => {
      await admin.click('Instances');
      for (const link of ['web', 'Backups']) await follow(admin, link);
      await admin.sees('Scheduled backups need a repository');
    });
    await step(admin, 'a schedule and a backup', async () => {
      await addRepository(admin, 'offsite', await server.backupDisk('offsite'));
      await scheduleAndBackUp(admin);
    });
    await step(admin, 'the file is deleted', async () => {
      for (const name of ['Files', 'data', '2026']) await admin.click(name);
      await admin.choose('Actions for orders', 'Delete');
      await admin.submit();
    });
    expect(served('2026/orders')).toBeUndefined();
    await step(admin, 'the file in the backup', async () => {
      await follow(admin, 'Backups');
      await chooseOfNewestBackup(admin, 'Browse files');
      for (const directory of ['data', '2026']) await admin.click(directory);
    });
    await step(admin, 'restore it', () => admin.click('Restore orders'));
    await step(admin, 'the file is back', () => admin.submit());
    expect(served('2026/orders')).toBe('tea');
  });
});
