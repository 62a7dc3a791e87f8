/** The console's page "Protection" and the restores in a browser, with real containers. Each test begins where the last one ended. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import type { NotificationTarget } from '@incus/api/cluster/notification-target.js';
import type { BackupDirectory } from '@incus/api/storage/backup-repository.js';
import { BackupCommands, PASSWORD } from '../fixtures/backup-commands.js';
import type { Visitor } from '../fixtures/console/browser.js';
import { ConsoleBed, withBrowser } from '../fixtures/console/console-bed.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { type Inbox, type Mail, startMailServer, startWebReceiver } from '../fixtures/notification-receivers.js';
import { quickRepository } from '../fixtures/restic-repository.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(300_000);

withBrowser('protection in the console', () => {
  const folder = mkdtempSync(join(tmpdir(), 'incus-ts-console-protection-'));
  let incus: BackupCommands;
  let inbox: Inbox<Mail>;
  let bed: ConsoleBed;
  let admin: Visitor;
  const ok = (line: string, ...more: string[]): string => incus.ok(line, ...more).trim();
  const keysOf = (name: string, ...keys: string[]): string[] => keys.map((key) => ok(`config get ${name} ${key}`));
  const newest = (name = 'web'): string => incus.backups('offsite', name).at(-1)?.id.slice(0, 8) ?? '';
  const target = (name: string): NotificationTarget => JSON.parse(ok(`query /1.0/x-notification-targets/${name}`)) as NotificationTarget;
  const soon = (what: string, isMet: () => boolean): Promise<void> => until(isMet, 90_000, what, 1000);
  const inRow = async (row: string, button: string): Promise<void> => {
    await admin.row(row).getByRole('button', { name: button, exact: true }).click();
    await admin.dialog.waitFor();
  };

  beforeAll(async () => {
    inbox = await startMailServer();
    incus = new BackupCommands(await TestDaemon.start({ name: 'console-protection' }));
    ok(`config set core.https_address=127.0.0.1:${await freePort()}`);
    ok('storage create local dir');
    ok('profile device add default root disk path=/ pool=local');
    ok('image import --alias bb', (await busyboxImage(join(incus.daemon.dir, 'fixture'))).metadataPath);
    await quickRepository(join(folder, 'offsite'), PASSWORD);
    bed = await ConsoleBed.start(incus.daemon);
    admin = await bed.logIn(incus.daemon);
  });

  afterEach(() => admin.check());

  afterAll(async () => {
    await bed.dispose();
    await incus.daemon.dispose();
    await inbox.close();
    rmSync(folder, { recursive: true });
  });

  test('an empty server has nothing to protect, and no repository', async () => {
    await admin.click('Protection');
    await admin.sees('Nothing to protect');
    await admin.sees('Backups need a repository');
    await admin.inspect('protection-empty');
    ok('launch bb web');
    ok('init bb mail');
    ok('storage volume create local data');
    ok(`backup repository create offsite ${join(folder, 'offsite')} --password-file -`);
  });

  test('task 17: Snapshot schedule', async () => {
    await admin.go('/instances/web/snapshots');
    await admin.click('Set schedule');
    await admin.select('Schedule', 'cron');
    await admin.fill('Cron expression', 'often');
    await expect(admin.submit()).rejects.toThrow(/cron|schedule|fields/i);
    await admin.select('Schedule', 'Every hour');
    await admin.select('Delete each snapshot', 'After a week');
    await admin.inspect('snapshots-schedule');
    await admin.submit();
    await admin.sees('Every hour, kept for a week');
    expect(keysOf('web', 'snapshots.schedule', 'snapshots.expiry')).toEqual(['@hourly', '7d']);
  });

  test('several objects get a snapshot schedule at once, and keep their own expiry', async () => {
    await admin.go('/protection');
    await admin.page.getByLabel('Select all').check();
    await admin.inspect('protection-gaps');
    await admin.click('Snapshot schedule');
    await admin.select('Schedule', 'Every week');
    await admin.dialog.getByLabel('Also while the instance is stopped').check();
    await admin.submit();
    expect(keysOf('web', 'snapshots.schedule', 'snapshots.expiry', 'snapshots.schedule.stopped')).toEqual(['@weekly', '7d', 'true']);
    expect(ok('storage volume get local data snapshots.schedule')).toBe('@weekly');
  });

  test('task 18: Backup, schedule, restore', async () => {
    ok('exec web -- sh -c', 'mkdir -p "/srv/a b#c" && echo before >"/srv/a b#c/note.txt" && ln -s /etc /srv/link');
    await admin.click('Backup schedule');
    await admin.select('Schedule', 'Every week');
    await admin.fill('Weeks', '4');
    await admin.select('Recovery drill', 'Every month');
    await admin.inspect('protection-schedule');
    await admin.submit();
    for (const name of ['web', 'mail'])
      expect(keysOf(name, 'backups.repository', 'backups.schedule', 'backups.keep', 'backups.drill.schedule')).toEqual([
        'offsite',
        '@weekly',
        '4w',
        '@monthly',
      ]);
    expect(ok('storage volume get local data backups.keep')).toBe('4w');
    await inRow('web', 'Back up now');
    await admin.submit();
    await admin.row('web').getByText('just now').waitFor();

    const note = (name: string): string => ok('file pull', `${name}/srv/a b#c/note.txt`, '-');
    ok('exec web -- sh -c', 'echo after >"/srv/a b#c/note.txt"');
    await admin.click('web');
    await admin.choose(`Actions for ${newest()}`, 'Restore as new');
    await admin.submit();
    await soon('the new instance', () => ok('list web-restored -f csv -c s') === 'STOPPED');
    expect([note('web-restored'), note('web')]).toEqual(['before', 'after']);
    await admin.choose(`Actions for ${newest()}`, 'Restore in place');
    await admin.sees('web is shut down first');
    await admin.fill('Type web to confirm', 'web');
    await admin.inspect('backups-in-place');
    await admin.submit();
    const read = (): string => incus.daemon.incus(['exec', 'web', '--', 'cat', '/srv/a b#c/note.txt'], { client: 'ours' }).stdout;
    await soon('web to run with the former file', () => read() === 'before\n');
    ok('delete web-restored');
  });

  test('task 19: Restore a single file', async () => {
    await admin.choose(`Actions for ${newest()}`, 'Browse files');
    await admin.row('etc').waitFor();
    await admin.inspect('backups-files');
    await admin.click('srv');
    await admin.click('a b#c');
    const [saved] = await Promise.all([admin.page.waitForEvent('download'), admin.click('Download note.txt')]);
    expect([saved.suggestedFilename(), readFileSync(await saved.path(), 'utf8')]).toEqual(['note.txt', 'before\n']);
    await admin.click('Done');
  });

  test('the listing of a backup stays within its files, and needs the right to manage backups', async () => {
    const url = `/1.0/x-backup-repositories/offsite/backups/${newest()}/directory?path=`;
    const listed = (path: string): string[] =>
      (JSON.parse(ok(`query ${url}${path}`)) as BackupDirectory).entries.map(({ name, type }) => `${type} ${name}`);
    expect([listed('/srv'), listed('/../..')]).toEqual([['directory a b#c', 'symlink link'], listed('/')]);
    expect(incus.refused(`query ${url}/srv/link`)).toContain('"/srv/link" is not a directory');
    expect(incus.refused(`query ${url}/srv/link/passwd`)).toContain('The backup has no "/srv/link/passwd"');
    const viewer = await bed.logIn(incus.daemon, 'user/vera', '--role', 'viewer');
    await viewer.go('/protection');
    await viewer.row('web').getByText('offsite').first().waitFor();
    expect(await viewer.page.locator('main tbody').getByRole('button').count()).toBe(0);
    const asked = `fetch(${JSON.stringify(`${url}/`)}, { headers: { 'x-incus-login': localStorage.getItem('incus.login') } }).then(({ status }) => status)`;
    expect(await viewer.page.evaluate(asked)).toBe(404);
    await viewer.close();
  });

  test('a drill proves the backup', async () => {
    await admin.go('/protection');
    await inRow('web', 'Run drill');
    await admin.submit();
    await admin.page.locator('.figure', { hasText: 'Proven' }).getByText('1 of 2').waitFor();
    await admin.inspect('protection');
  });

  test('a volume is browsed and restored in place, and a bucket gets its schedule and its first backup', async () => {
    const write = (text: string): string =>
      incus.daemon.ok(['storage', 'volume', 'file', 'push', '-', 'local', 'data/rows'], { client: 'ours', input: text });
    write('before');
    ok(`config set core.storage_buckets_address=127.0.0.1:${await freePort()}`);
    ok('storage bucket create local photos');
    await admin.go('/protection');
    await inRow('photos', 'Schedule backups');
    await admin.submit();
    for (const name of ['photos', 'data']) {
      await inRow(name, 'Back up now');
      await admin.submit();
      await admin.row(name).getByText('offsite · Every').waitFor();
    }
    expect(ok('storage bucket get local photos backups.schedule')).toBe('@daily');
    write('after');
    await admin.click('data');
    await admin.choose(`Actions for ${newest('data')}`, 'Browse files');
    await admin.row('rows').getByText('6 B').waitFor();
    await admin.click('Done');
    await admin.choose(`Actions for ${newest('data')}`, 'Restore in place');
    await admin.fill('Type data to confirm', 'data');
    await admin.submit();
    await soon('the restore to end', () => !ok('operation list -f csv').includes(',RUNNING,'));
    expect(ok('storage volume file pull local data/rows -')).toBe('before');
  });

  test('task 33: E-mail on failure', async () => {
    await admin.click('Protection');
    await admin.click('Notifications');
    await admin.sees('No targets');
    await admin.inspect('notifications-empty');
    await admin.click('Add target');
    await admin.select('Encryption', 'none');
    const fields = { Name: 'ops', 'Mail server': inbox.address, From: 'incus@example.org', To: 'nobody@example.org' };
    for (const [label, value] of Object.entries(fields)) await admin.fill(label, value);
    await admin.inspect('notifications-add');
    await admin.submit();
    await admin.choose('Actions for ops', 'Send a test');
    await admin.sees('No such user');
    await admin.choose('Actions for ops', 'Edit');
    await admin.fill('To', 'ops@example.org');
    await admin.dialog.getByText('More options').click();
    await admin.fill('Delay in seconds', '1');
    await admin.submit();
    await admin.choose('Actions for ops', 'Send a test');
    await admin.sees('Sent a test message to ops');
    rmSync(join(folder, 'offsite'), { recursive: true });
    incus.refused('backup create offsite web');
    await soon('a mail about the backup', () =>
      inbox.messages.some(({ to, text }) => to[0] === 'ops@example.org' && /backup.*"web"|"web".*backup/i.test(text)),
    );
  });

  test('a webhook shows its last failure, keeps its token through an edit, and is deleted', async () => {
    const receiver = await startWebReceiver(() => 500);
    await admin.click('Add target');
    await admin.click('Webhook');
    await admin.dialog.getByText('More options').click();
    for (const [label, value] of Object.entries({ Name: 'hook', URL: receiver.address, Token: 't0ken', 'Delay in seconds': '1' }))
      await admin.fill(label, value);
    await admin.submit();
    await admin.row('hook').getByText(/500/).first().waitFor();
    await admin.row('hook').getByText('Failed', { exact: true }).waitFor();
    await admin.inspect('notifications');
    expect(receiver.messages[0]?.headers.authorization).toBe('Bearer t0ken');
    await admin.choose('Actions for hook', 'Edit');
    await admin.select('Send', 'critical');
    await admin.submit();
    expect(target('hook')).toMatchObject({ config: { severity: 'critical' }, secret_names: ['token'] });
    await admin.choose('Actions for hook', 'Edit');
    await admin.dialog.getByLabel('Remove the token').check();
    await admin.submit();
    expect(target('hook').secret_names).toEqual([]);
    await admin.choose('Actions for hook', 'Delete');
    await admin.submit();
    expect(ok('notification list -f csv -c n')).toBe('ops');
    await receiver.close();
  });

  test('a repository that is gone is a gap of each object', async () => {
    await admin.click('Status');
    await admin.row('web').getByText('No backup', { exact: true }).waitFor();
    await admin.inspect('protection-failing');
  });

  test('the findings of health about protection are on the page and below the table, and its notes on the overview', async () => {
    const finding = 'Nothing can be restored from repository "offsite"';
    expect(ok('protection list').split('that concern protection:')[1]).toContain(finding);
    expect(ok('protection list -f csv')).not.toContain('that concern protection');
    await admin.go('/protection');
    await admin.sees(finding);
    await admin.sees(/^and \d+ findings? of health$/);
    await admin.inspect('protection-findings');
    ok('create --empty unplanned');
    expect(incus.daemon.incus(['cluster', 'health'], { client: 'ours' }).stdout).toMatch(/^Notes.*^- No backup is scheduled for/ms);
    await admin.go('/');
    await admin.page.getByRole('button', { name: /^Show \d+ notes?$/ }).click();
    await admin.sees('No backup is scheduled for');
    await admin.inspect('overview-notes');
  });
});
