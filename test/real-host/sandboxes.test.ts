import { expect, test } from '@jest/globals';
import { NEIGHBOUR_NAME } from './emulator.js';
import { FIREWALLS, MANAGE } from './firewalls.js';
import { fetchIn } from './first-day.js';
import { NEIGHBOUR_ADDRESS } from './recipes.mjs';
import { scenario } from './scenario.js';

const NAMES = 'incus list -f csv -c n';
const PARENT_ID = 'a'.repeat(32);
const JOB = 'echo begun; until test -e /root/go; do sleep 3; done; echo ended; exit 4';

/** A command for the server that needs no daemon. */
const enter = (guest: string): string => `nsenter --all --target "$(cut -d' ' -f1 /var/lib/incus/run/${guest}/init)"`;

scenario('disposable instances', { from: 'initialized' }, (server) => {
  async function expectOnlyNameIsReached(guest: string): Promise<void> {
    expect(await server.eventually(fetchIn(guest, NEIGHBOUR_NAME))).toBe('neighbour');
    expect((await server.run(fetchIn(guest, 'other.test'))).stderr).toContain('bad address');
    expect((await server.run(fetchIn(guest, NEIGHBOUR_ADDRESS))).stderr).toContain('error getting response');
    expect(await server.eventually(`incus egress ${guest} | grep -F ${NEIGHBOUR_ADDRESS}`)).toContain('80');
  }

  test('a run waits for systemd, reaches an allowed name, returns its status and leaves nothing', async () => {
    await server.ok(`incus config set egress.internal_names=${NEIGHBOUR_NAME}
      incus project set default egress.allow=${NEIGHBOUR_NAME}`);
    const job = `systemctl is-system-running; busybox wget -qO- http://${NEIGHBOUR_NAME}/; exit 3`;
    const result = await server.run(`incus run debian --ready-timeout 900 -- sh -c '${job}'`);
    expect(result).toMatchObject({ status: 3, stdout: 'running\nneighbour', stderr: '' });
    expect(await server.ok(`${NAMES}; ls /var/lib/incus/containers /sys/kernel/security/apparmor/policy/namespaces | sed /:$/d`)).toBe('');
  });

  test("a fork has its parent's files and egress list, and its own machine ID", async () => {
    await server.ok(`incus launch busybox parent
      incus exec parent -- sh -c 'echo prepared >/root/notes; echo ${PARENT_ID} >/etc/machine-id'
      incus fork parent agent --lifetime 2h`);
    const files = await server.ok('incus exec agent -- cat /root/notes /etc/machine-id');
    expect(files).toMatch(/^prepared\n[0-9a-f]{32}$/);
    expect(files).not.toContain(PARENT_ID);
    await expectOnlyNameIsReached('agent');
  });

  test('a detached command and the gateway work while the daemon is stopped, and leave no process in its unit', async () => {
    const id = await server.ok(`incus exec agent --detach -- sh -c '${JOB}'`);
    await server.ok('systemctl stop incusd.socket incusd');
    expect(await server.ok(`${enter('agent')} busybox wget -qO- http://${NEIGHBOUR_NAME}/`)).toBe('neighbour');
    await server.ok('systemctl start incusd.socket incusd; incus exec agent -- touch /root/go');
    expect(await server.run(`incus command attach agent ${id}`)).toMatchObject({ status: 4, stdout: 'begun\nended' });
    expect(await server.ok('journalctl -q -o cat -u incusd')).not.toMatch(/left-over|remains running/);
  });

  test('a detached command is confined like the container, and gets signals', async () => {
    const id = await server.ok(`incus exec agent --detach -- sleep 86400`);
    const pid = await server.eventually(`pgrep -fx 'sleep 86400'`);
    expect(await server.ok(`cat /proc/${pid}/attr/apparmor/current /proc/${pid}/cgroup`)).toMatch(
      /^lxc-incus-agent-.*\n0::\/lxc.payload.agent/,
    );
    await server.ok(`incus command signal agent ${id}`);
    expect(await server.run(`incus command wait agent ${id}`)).toMatchObject({ status: 143 });
  });

  test('the list holds beside ufw and after a reboot, and a deadline still deletes', async () => {
    await server.ok(`${FIREWALLS.ufw.on}; ${MANAGE}`);
    await server.reboot();
    await expectOnlyNameIsReached('agent');
    await server.ok('incus config set agent lifetime.duration=5s');
    await server.eventually(`test "$(${NAMES})" = parent`);
  });
});
