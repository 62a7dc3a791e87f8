/** The console's pages for administrators in a browser, on fake drivers. Each test begins where the last one ended. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import type { AuditRecord } from '@incus/api/access/audit.js';
import type { AuthGroup } from '@incus/api/access/auth-group.js';
import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import type { Warning } from '@incus/api/server/warning.js';
import { Visitor } from '../fixtures/console/browser.js';
import { ConsoleBed, withBrowser } from '../fixtures/console/console-bed.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { freeClusterPort, freePort } from '../fixtures/free-port.js';
import { until } from '../fixtures/until.js';

const MARKUP = '<img src=x onerror=alert(1)>';

/** Submits a dialog that opens another one. @returns The text that this offers for copying. */
async function submitAndRead(visitor: Visitor, submitLabel: string): Promise<string> {
  await visitor.click(submitLabel);
  await visitor.dialog.getByRole('button', { name: 'Done' }).waitFor();
  return visitor.dialog.locator('pre').innerText();
}

const commandIn = async ({ page }: Visitor): Promise<string | null> => page.locator('.equal-command pre').last().textContent();

withBrowser('administration in the console', () => {
  describe('a new server', () => {
    let daemon: TestDaemon;
    let bed: ConsoleBed;
    let admin: Visitor;
    const ok = (...args: readonly string[]): string => daemon.ok(args, { client: 'ours' }).trim();

    beforeAll(async () => {
      // The test plays the package manager: it restarts the daemon, and then creates this file.
      process.env['INCUS_UPGRADE_COMMAND'] =
        'echo Unpacking; cd "$INCUS_DIR"; while [ -e daemon.log -a ! -e installed ]; do sleep 0.1; done';
      daemon = await TestDaemon.start({ name: 'console-setup', flags: ['--fake'] });
      ok('config', 'set', `core.https_address=127.0.0.1:${await freePort()}`);
      bed = await ConsoleBed.start(daemon);
      admin = await bed.logIn(daemon);
    });

    afterEach(() => admin.check());

    afterAll(async () => {
      await bed.dispose();
      await daemon.discard();
    });

    test('the overview leads to the guide, which resumes after a failed step and keeps what exists', async () => {
      ok('profile', 'set', 'default', 'user.kept=yes');
      await admin.sees('Welcome to Incus');
      await admin.inspect('overview-new');
      await admin.click('Set up the server');
      await admin.fill('Name of the bridge', 'no such name');
      await admin.inspect('setup');
      await admin.select('Driver', 'dir');
      await admin.click('Set up');
      await admin.sees('Creating the bridge no such name failed');
      await admin.fill('Name of the bridge', 'guidebr0');
      await admin.sees('Existing pool');
      expect((await commandIn(admin))?.split('\n')).toEqual([
        'incus network create guidebr0',
        'incus profile device add default eth0 nic network=guidebr0 name=eth0',
        'incus profile device add default root disk path=/ pool=default',
      ]);
      await admin.click('Continue');
      await admin.sees('The server is ready');
      await admin.inspect('setup-done');
      expect(JSON.parse(ok('query', '/1.0/profiles/default'))).toMatchObject({
        config: { 'user.kept': 'yes' },
        devices: { root: { pool: 'default' }, eth0: { network: 'guidebr0' } },
      });
      await admin.click('Create instance');
      await admin.page.getByRole('heading', { name: 'Create instance' }).waitFor();
    });

    test('pages without content say what would be there', async () => {
      for (const [link, text, name] of [
        ['Operations', 'No operation has ended yet', 'operations-empty'],
        ['Access', 'No groups', 'groups-empty'],
        ['API tokens', 'No API tokens', 'tokens-empty'],
        ['Certificates', 'No client certificates', 'certificates-empty'],
        ['Passkeys', 'No passkeys', 'passkeys-empty'],
        ['Server', 'Load average', 'server'],
        ['Overview', 'Pool default', 'overview-single'],
      ] as const) {
        await admin.click(link);
        await admin.sees(text);
        await admin.inspect(name);
      }
    });

    test('task 30: Upgrade: it outlives the restart of the daemon that serves the page', async () => {
      await admin.go('/upgrade');
      await admin.click('Start upgrade');
      await admin.page.getByLabel('Keep the way back until I finalize').check();
      await admin.submit();
      await admin.page.locator('pre').getByText('Unpacking').waitFor();
      await admin.inspect('upgrade-running');
      await admin.sees('Upgrading this server');
      await daemon.stop();
      await daemon.launch();
      writeFileSync(join(daemon.dir, 'installed'), '');
      await admin.page.getByText(/^Upgraded to \d/).waitFor({ timeout: 60_000 });
      await admin.sees('Load the new console');
      expect(ok('config', 'get', 'cluster.upgrade_finalize')).toBe('manual');
    });

    test('it becomes the first member of a cluster', async () => {
      await admin.click('Server');
      await admin.click('Enable clustering');
      await admin.fill('Name of this member', 'first');
      await admin.inspect('cluster-enable');
      await admin.click('Enable clustering');
      await admin.row('first').getByText('Leader').waitFor();
      expect(ok('cluster', 'list', '--format=csv', '--columns=ns')).toBe('first,ONLINE');
    });
  });

  describe('a cluster', () => {
    let cluster: FakeCluster;
    let bed: ConsoleBed;
    let admin: Visitor;
    const ok = (...args: readonly string[]): string => cluster.member(1).ok(args, { client: 'ours' }).trim();
    const query = <T>(url: string): T => JSON.parse(ok('query', url)) as T;

    beforeAll(async () => {
      process.env['INCUS_UPGRADE_COMMAND'] = 'echo "No space left on device"; exit 1';
      cluster = await FakeCluster.start('console-admin', 3);
      ok('storage', 'create', 'local', 'dir');
      ok('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=local');
      cluster.importImage('tiny');
      ok('launch', 'tiny', 'web', '--target=m1');
      ok('launch', 'tiny', 'db', '--target=m3');
      ok('launch', 'tiny', 'cache', '--target=m3', '--config=cluster.evacuate=stop');
      await until(
        () => query<ClusterMember[]>('/1.0/cluster/members?recursion=1').every(({ database }) => database),
        30_000,
        'three voters',
      );
      bed = await ConsoleBed.start(cluster.member(1));
      admin = await bed.logIn(cluster.member(1));
    });

    afterEach(() => admin.check());

    afterAll(async () => {
      delete process.env['INCUS_UPGRADE_COMMAND'];
      await bed.dispose();
      await cluster.dispose();
    });

    const figure = (visitor: Visitor, text: RegExp): Promise<void> => visitor.page.locator('.figure').filter({ hasText: text }).waitFor();

    test('the overview shows earlier operations, and follows changes', async () => {
      await figure(admin, /Instances running3 of 3/);
      await figure(admin, /Members online3 of 3/);
      await figure(admin, /Members that may fail1/);
      await admin.sees('Creating instance cache');
      cluster.ok(2, 'create', 'tiny', 'spare', '--target=m2');
      await admin.sees('Instance spare was created');
      await figure(admin, /Instances running3 of 4/);
      await admin.inspect('overview');
    });

    test('a join token is shown in the command for the new server, and is revoked', async () => {
      await admin.click('Cluster');
      await admin.click('Add member');
      await admin.fill('Name of the new member', 'm4');
      const command = await submitAndRead(admin, 'Create join token');
      expect(command).toContain(`cluster_token: ${ok('cluster', 'list-tokens', '--format=csv', '--columns=t')}\n`);
      await admin.inspect('cluster-join');
      await admin.click('Done');
      await admin.row('m4').waitFor();
      await admin.inspect('cluster');
      await admin.choose('Actions for the token of m4', 'Revoke');
      await admin.submit();
      expect(ok('cluster', 'list-tokens', '--format=csv')).toBe('');
    });

    test('task 27: Add a member', async () => {
      const server = await TestDaemon.start({ name: 'console-joiner', flags: ['--fake'] });
      try {
        await admin.click('Add member');
        await admin.fill('Name of the new member', 'm5');
        await submitAndRead(admin, 'Create join token');
        await admin.fill('Address of the new server', `127.0.0.1:${await freeClusterPort()}`);
        const input = (await admin.dialog.locator('pre').innerText()).trim().split('\n').slice(1, -1).join('\n');
        await admin.click('Done');
        server.ok(['admin', 'init', '--preseed'], { input, client: 'ours' });
        await admin.row('m5').getByText('Online').waitFor();
        await admin.choose('Actions for m5', 'Remove');
        await admin.fill('Type m5 to confirm', 'm5');
        await admin.submit();
        expect(query('/1.0/cluster/members')).toHaveLength(3);
      } finally {
        await server.discard();
      }
    });

    test('task 28: Evacuate and restore: an evacuation shows its plan first, health reports it, and a restore undoes it', async () => {
      await admin.click('m3');
      await admin.sees('Load average');
      await admin.inspect('member');
      await admin.click('Evacuate');
      await admin
        .row('db')
        .getByText(/stop → move to m[12] → start/)
        .waitFor();
      await admin.row('cache').getByText('stays down').waitFor();
      await admin.inspect('member-evacuate');
      await admin.select('What to do with its instances', 'live-migrate');
      await admin.sees('This is not possible for');
      await admin.select('What to do with its instances', '');
      await admin.submit();
      expect(ok('list', '--format=csv', '--columns=nsL')).toMatch(/^cache,STOPPED,m3\ndb,RUNNING,m[12]\n/);
      await admin.click('Overview');
      await admin.sees('incus cluster restore m3');
      await admin.inspect('overview-findings');
      await admin.click('m3');
      await admin.click('Restore');
      await admin.submit();
      await admin.page.locator('.tabs').getByText('Instances').click();
      await admin.row('db').getByText('Running').waitFor();
      await admin.inspect('member-instances');
    });

    test("a member's configuration is saved", async () => {
      await admin.click('Configuration');
      await admin.fill('Failure domain', 'rack-2');
      await admin.select('scheduler.instance', 'manual');
      await admin.inspect('member-configuration');
      await admin.click('Review changes');
      await admin.submit();
      expect(query('/1.0/cluster/members/m3')).toMatchObject({ failure_domain: 'rack-2', config: { 'scheduler.instance': 'manual' } });
    });

    test('an upgrade has the plan of the CLI, stops at a failing command, and says how to go back', async () => {
      await admin.go('/upgrade');
      await admin.row('Leader').getByText('exit 1').waitFor();
      const planned = [...ok('cluster', 'upgrade', '--dry-run').matchAll(/member "(m\d)"/g)].map(([, name]) => name);
      expect(await admin.page.locator('td strong').allInnerTexts()).toEqual(planned);
      await admin.click('Start upgrade');
      await admin.submit();
      await admin.sees(`The upgrade stopped at member "${planned[0]}"`);
      await admin.page.getByRole('alert').getByText('No space left on device', { exact: true }).waitFor();
      await admin.sees('To go back, install version');
      await admin.inspect('upgrade-failed');
      expect(query(`/1.0/x-upgrade/command?target=${planned[1]}`)).toMatchObject({ status: 'never-run' });
    });

    test('a group gets a member and a role', async () => {
      await admin.click('Access');
      await admin.click('Create group');
      await admin.fill('Name', 'developers');
      await admin.fill('Description', MARKUP);
      await admin.submit();
      await admin.sees('No roles');
      await admin.click('Add member');
      await admin.select('Kind', 'oidc');
      await admin.fill('Name', 'alice@example.org');
      await admin.submit();
      await admin.click('Add role');
      await admin.select('Role', 'user');
      await admin.select('On', 'instance');
      await admin.fill('Name of the instance', 'web');
      expect(await commandIn(admin)).toBe('incus auth role add developers user instance/web');
      await admin.inspect('group-role');
      await admin.submit();
      await admin.inspect('group');
      expect(query<AuthGroup>('/1.0/x-auth/groups/developers')).toEqual({
        name: 'developers',
        description: MARKUP,
        members: ['oidc/alice@example.org'],
        roles: [{ role: 'user', type: 'instance', project: 'default', name: 'web' }],
      });
    });

    test('task 31: Invite a colleague: an operator of one project logs in by a link from the console, and sees quotas instead of members', async () => {
      ok('project', 'create', 'shop', '--config=limits.instances=5', '--config=features.profiles=false');
      ok('create', '--empty', 'cart', '--project=shop');
      await admin.click('Groups');
      await admin.click('Create login link');
      await admin.fill('Name', 'carol');
      await admin.select('Role', 'operator');
      await admin.select('On', 'project');
      await admin.select('Project', 'shop');
      await admin.page.getByRole('button', { name: 'Create link' }).click();
      await admin.sees('The role operator in project "shop" is as good as');
      await admin.page.getByLabel('Allow a role that is as good as root').check();
      expect(await commandIn(admin)).toBe('incus auth login-link user/carol --role=operator --on=project/shop --allow-root');
      await admin.inspect('login-link');
      const link = await submitAndRead(admin, 'Create link');
      await admin.click('Done');
      await admin.inspect('groups');
      const carol = await Visitor.open(bed.browser, link);
      await carol.page.getByRole('meter', { name: 'Instances' }).and(carol.page.locator('[aria-valuetext="1 of 5"]')).waitFor();
      await carol.row('cart').waitFor();
      await carol.inspect('overview-operator');
      await carol.click('Cluster');
      await carol.click('m1');
      await carol.sees('Load average');
      expect(await carol.page.getByRole('main').getByRole('button').or(carol.page.getByRole('alert')).count()).toBe(0);
      await carol.close();
      await admin.click('Logins');
      await admin.row('user/carol').waitFor();
      await admin.inspect('logins');
      await admin.row('user/carol').getByRole('button', { name: 'Revoke' }).click();
      await admin.submit();
      expect(ok('auth', 'login', 'list')).not.toContain('carol');
    });

    test('a share with an existing user, and lifting its restrictions, each ask for a choice', async () => {
      ok('auth', 'login-link', 'user/dave', '--role=viewer', '--on=project/shop');
      await admin.go('/projects');
      await admin.click('Share a project');
      for (const [label, value] of Object.entries({ Project: 'lab', Colleague: 'dave', Disk: 'none' })) await admin.fill(label, value);
      await admin.seesError('would hand over the roles');
      await admin.dialog.getByLabel('This is the same person').check();
      await admin.sees('user/dave keeps the other roles');
      expect(await commandIn(admin)).toBe('incus project share lab dave --disk=none --existing-user');
      await admin.inspect('share-existing-user');
      await admin.click('Share');
      await admin.dialog.getByRole('button', { name: 'Done' }).waitFor();
      await admin.click('Done');

      await admin.go('/projects/lab/configuration');
      await admin.click('YAML');
      const yaml = admin.page.getByRole('textbox', { name: 'YAML' });
      await yaml.fill((await yaml.inputValue()).replace(/restricted: .*/, "restricted: 'false'"));
      await admin.click('Review changes');
      await expect(admin.submit()).rejects.toThrow('could then become root');
      await admin.dialog.getByLabel('Let its operators become root').check();
      expect(await commandIn(admin)).toBe('incus project set lab --allow-root restricted=false');
      await admin.inspect('project-allow-root');
      await admin.submit();
      expect(ok('project', 'get', 'lab', 'restricted')).toBe('false');
      ok('project', 'unshare', 'lab', 'dave');
      await admin.click('Access');
    });

    test('task 32: API token: it is shown once, and is deleted', async () => {
      await admin.click('API tokens');
      await admin.click('Create token');
      await admin.fill('Name', 'ci');
      await admin.dialog.getByLabel('developers').check();
      const token = await submitAndRead(admin, 'Create');
      const identity = async (): Promise<string> =>
        admin.page.evaluate(
          async (secret) =>
            (await fetch('/1.0/x-auth/self', { credentials: 'omit', headers: { authorization: `Bearer ${secret}` } })).text(),
          token,
        );
      expect(await identity()).toContain('token/ci');
      await admin.click('Done');
      await admin.inspect('tokens');
      expect(await admin.page.content()).not.toContain('incus_');
      expect(ok('auth', 'token', 'list', '--format=csv', '--columns=ng')).toBe('ci,developers');
      await admin.click('Delete ci');
      await admin.submit();
      expect(ok('auth', 'token', 'list', '--format=csv')).toBe('');
      expect(await identity()).not.toContain('token/ci');
    });

    test('the command with a trust token admits a client, whose certificate is then removed', async () => {
      await admin.click('Certificates');
      await admin.click('Trust a client');
      await admin.fill('Name', 'jürgen');
      await admin.dialog.getByLabel('Restrict it to projects').check();
      await admin.dialog.getByLabel('shop').check();
      const command = await submitAndRead(admin, 'Create trust token');
      await admin.click('Done');
      ok(...command.replaceAll("'", '').split(' ').slice(1));
      await admin.row('jürgen').getByText('Only project shop').waitFor();
      await admin.inspect('certificates');
      await admin.click('Remove jürgen');
      await admin.submit();
      expect(ok('config', 'trust', 'list')).not.toContain('jürgen');
    });

    test('a running operation is cancelled, and the ended ones are filtered', async () => {
      const { id } = JSON.parse(ok('query', '--request=POST', '--data={"type":"console"}', '/1.0/instances/web/console')) as { id: string };
      await admin.click('Operations');
      await admin.row('Showing console').getByRole('button', { name: 'Cancel' }).waitFor();
      await admin.inspect('operations');
      await admin.click('Cancel');
      expect(await commandIn(admin)).toBe(`incus operation delete ${id}`);
      await admin.submit();
      await admin.sees('Nothing is running');
      expect(cluster.refused(1, 'start', 'web')).toContain('already running');
      await admin.click('Failed');
      await admin.row('already running').getByText('Failure').waitFor();
      expect(await admin.row('Success').count()).toBe(0);
    });

    test('a warning is acknowledged and deleted', async () => {
      const warnings = (): Warning[] => query<Warning[]>('/1.0/warnings?recursion=1').filter(({ last_message }) => last_message === MARKUP);
      ok('query', '--request=POST', `--data=${JSON.stringify({ message: MARKUP, location: 'm1' })}`, '/internal/debug/warnings');
      await admin.click('Warnings');
      await admin.row(MARKUP).waitFor();
      await admin.inspect('warnings');
      await admin.row(MARKUP).getByRole('button', { name: 'Acknowledge' }).click();
      await admin.sees('No new warnings');
      await admin.inspect('warnings-empty');
      expect(warnings()).toMatchObject([{ status: 'acknowledged' }]);
      await admin.click('All');
      await admin
        .row(MARKUP)
        .getByRole('button', { name: /^Delete/ })
        .click();
      await admin.submit();
      expect(warnings()).toEqual([]);
    });

    test('the audit log pages back to its first record, and filters by user', async () => {
      await admin.click('Audit log');
      await admin.row('DELETE /1.0/x-auth/tokens/ci').waitFor();
      await admin.inspect('audit');
      await admin.click('Older');
      await admin.row('DELETE /1.0/x-auth/tokens/ci').waitFor({ state: 'detached' });
      const [first] = query<AuditRecord[]>('/1.0/x-audit?after=0&limit=1');
      expect(await admin.page.locator('tbody time').last().getAttribute('datetime')).toBe(first?.entry.at);
      await admin.fill('Exact name of a user', 'carol');
      await admin.row('root').first().waitFor({ state: 'detached' });
      await admin.row('POST /1.0/x-auth/login').getByText('carol').waitFor();
      expect(await admin.page.locator('tbody tr').count()).toBe(query<unknown[]>('/1.0/x-audit?user=carol').length);
    });

    test('settings are saved for the chosen member, and a change that can lock the browser out comes with a warning', async () => {
      await admin.click('Settings');
      await admin.fill('core.https_address', '');
      await admin.inspect('settings');
      await admin.click('Review changes');
      await admin.sees('can lock this browser out');
      await admin.inspect('settings-lockout');
      await admin.click('Cancel');
      await admin.click('Discard');
      await admin.select('Member', 'm2');
      await admin.fill('Search keys', 'routerid');
      await admin.fill('core.bgp_routerid', '192.0.2.2');
      await admin.click('Review changes');
      await admin.dialog.waitFor();
      expect(await commandIn(admin)).toBe('incus config set --target=m2 core.bgp_routerid=192.0.2.2');
      await admin.submit();
      expect(['m1', 'm2'].map((member) => ok('config', 'get', 'core.bgp_routerid', `--target=${member}`))).toEqual(['', '192.0.2.2']);
    });

    test('without a majority the overview still loads, and says what is wrong', async () => {
      await Promise.all([cluster.member(2).crash(), cluster.member(3).crash()]);
      await admin.page.goto(`${admin.origin}/ui/`);
      await admin.page.getByText('The quorum is lost').waitFor({ timeout: 60_000 });
      await figure(admin, /Members online1 of 3/);
      await admin.inspect('overview-no-quorum');
      await cluster.member(2).launch();
    });

    test('a lost member is removed by force, after the dialog has named its instances', async () => {
      await admin.go('/cluster/m3');
      await admin.choose('More actions', 'Remove');
      await admin.sees('m3 does not answer');
      await admin.dialog.getByLabel('Force').check();
      await admin.sees('its 2 instances');
      await admin.fill('Type m3 to confirm', 'm3');
      await admin.inspect('member-remove');
      await admin.submit();
      expect(ok('cluster', 'list', '--format=csv', '--columns=n')).toBe('m1\nm2');
    });
  });
});
