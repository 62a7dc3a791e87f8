/** Real Ansible against the daemon, through the Incus inventory and connection plugins of community.general. Both call `incus`. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { type Flavour, programOf, stockClient, TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { describeIf } from '../fixtures/skip.js';

jest.setTimeout(300_000);

/** Installed by `test/fixtures/ansible.mjs`. */
const PREFIX = join(process.env['INCUS_TEST_CACHE'] ?? '/var/cache/incus-ts-tests', 'ansible');
const hasAnsible = existsSync(join(PREFIX, 'complete'));
const CLIENTS: readonly Flavour[] = stockClient() === undefined ? ['ours'] : ['ours', 'stock'];

const INVENTORY = `
plugin: community.general.incus
host_fqdn: false
filters: [status=running]
keyed_groups:
  - {key: "ansible_incus_config['user.role']", prefix: role}
`;

/** BusyBox has no Python, so the play uses only actions that need none. `script` uploads a file and runs it. */
const PLAYBOOK = `
- hosts: all
  gather_facts: false
  vars: {ansible_connection: community.general.incus}
  tasks:
    - ansible.builtin.script: greet.sh {{ client }}
      register: greeting
    - ansible.builtin.raw: echo broken >&2; exit 7
      register: failure
      failed_when: false
    - ansible.builtin.copy:
        dest: "{{ playbook_dir }}/{{ inventory_hostname }}.json"
        content: "{{ {'stdout': greeting.stdout | trim, 'stderr': failure.stderr | trim, 'status': failure.rc} | to_json }}"
      delegate_to: localhost
      vars: {ansible_connection: local, ansible_python_interpreter: "{{ ansible_playbook_python }}"}
`;

describeIf(hasAnsible, 'needs Ansible')('Ansible', () => {
  let daemon: TestDaemon;
  const workOf = (client: Flavour): string => join(daemon.dir, `ansible-${client}`);

  beforeAll(async () => {
    daemon = await TestDaemon.start({ name: 'ansible' });
    daemon.ok(['storage', 'create', 'default', 'dir']);
    daemon.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default']);
    const image = await busyboxImage(join(daemon.dir, 'fixture'));
    daemon.ok(['image', 'import', image.metadataPath, '--alias', 'busybox']);
    for (const name of ['web', 'db']) {
      daemon.ok(['launch', 'busybox', name, '-c', `user.role=${name}`]);
      // Ansible keeps its temporary files below `~root`.
      daemon.ok(['file', 'push', '-', `${name}/etc/passwd`], { input: 'root:x:0:0:root:/root:/bin/sh\n' });
    }
    daemon.ok(['create', 'busybox', 'stopped']);
    for (const client of CLIENTS) {
      const work = workOf(client);
      mkdirSync(join(work, 'bin'), { recursive: true });
      symlinkSync(programOf(client), join(work, 'bin/incus'));
      writeFileSync(join(work, 'hosts.incus.yml'), INVENTORY);
      writeFileSync(join(work, 'play.yml'), PLAYBOOK);
      writeFileSync(join(work, 'greet.sh'), '#!/bin/sh\necho "$1" >"/tmp/visited-by-$1"\necho "hello from $(hostname)"\n');
    }
  });
  afterAll(() => daemon.dispose());

  /** @returns Standard output. @throws Error with the output if the program fails. */
  function ansible(client: Flavour, program: string, ...args: string[]): string {
    const work = workOf(client);
    const { status, stdout, stderr } = spawnSync(join(PREFIX, 'bin', program), ['--inventory', 'hosts.incus.yml', ...args], {
      cwd: work,
      env: {
        PATH: `${join(work, 'bin')}:${process.env['PATH'] ?? ''}`,
        HOME: work,
        LC_ALL: 'C.UTF-8',
        INCUS_DIR: daemon.dir,
        // Otherwise a failure of the inventory plugin is only a warning.
        ANSIBLE_INVENTORY_UNPARSED_FAILED: 'true',
      },
      stdio: ['ignore', 'pipe', 'pipe'],
      encoding: 'utf8',
      timeout: 240_000,
    });
    if (status !== 0) throw new Error(`${program} exited with status ${status}:\n${stdout}${stderr}`);
    return stdout;
  }

  test.each(CLIENTS)('the inventory plugin lists the running instances, and groups them by a configuration key (client: %s)', (client) => {
    const groups: unknown = JSON.parse(ansible(client, 'ansible-inventory', '--list'));
    expect(groups).toMatchObject({
      incus_local_default: { hosts: ['db', 'web'] },
      role_web: { hosts: ['web'] },
      role_db: { hosts: ['db'] },
    });
  });

  test.each(CLIENTS)('the connection plugin uploads a script, and returns output and exit status (client: %s)', (client) => {
    // Below this verbosity, a failure does not show the client's error.
    ansible(client, 'ansible-playbook', '-vvvv', '--extra-vars', `client=${client}`, 'play.yml');
    for (const name of ['web', 'db']) {
      const result: unknown = JSON.parse(readFileSync(join(workOf(client), `${name}.json`), 'utf8'));
      expect(result).toEqual({ stdout: `hello from ${name}`, stderr: 'broken', status: 7 });
      expect(daemon.ok(['exec', name, '--', 'cat', `/tmp/visited-by-${client}`]).trim()).toBe(client);
    }
  });
});
