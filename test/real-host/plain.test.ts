import { expect, test } from '@jest/globals';
import { expectGuestsWork, fetchIn, firstDay } from './first-day.js';
import { expectOnlyLanIsManaged, replaceNetworkd } from './network-manager.js';
import { scenario } from './scenario.js';

scenario('a server with nothing else on it', { from: 'initialized' }, (server) => {
  firstDay(server, () => {
    test('files, limits and a host directory reach a running container', async () => {
      await server.ok(`echo notes >notes.txt
        incus file push notes.txt web/root/
        incus config set web limits.memory=1GiB limits.cpu=1
        echo shared >/srv/file
        incus config device add web data disk source=/srv path=/srv`);
      expect(await server.ok('incus file pull web/root/notes.txt -')).toBe('notes');
      expect(await server.ok('incus exec web -- head -qn1 /srv/file /proc/meminfo')).toMatch(/^shared\nMemTotal: +1048576 kB$/);
    });

    test('a copy of a container starts, and finds a different container by name', async () => {
      await server.ok('incus create busybox small; incus copy small copy; incus start copy');
      expect(await server.eventually(fetchIn('copy', 'web'))).toBe('debian');
      await server.ok('incus stop copy; incus delete copy small');
    });

    test('"systemctl restart incus" replaces the process "incusd", and the guests keep running', async () => {
      const guests = await server.ok('incus list -f csv -c np');
      const daemon = await server.ok('pgrep -x incusd');
      await server.ok('systemctl restart incus');
      const successor = await server.ok('pgrep -x incusd');
      expect(successor).not.toBe(daemon);
      expect(successor).toBe(await server.ok('systemctl show --property MainPID --value incus'));
      expect(await server.ok('incus list -f csv -c np')).toBe(guests);
      await expectGuestsWork(server);
    });
  });

  test('doctor finds no error', async () => {
    expect(await server.run('incus admin doctor')).toMatchObject({ status: 0 });
  });

  test('lxcbr0 was never up', async () => {
    const bridges = await server.ok(`journalctl -q -o cat -u systemd-networkd | grep 'br0: Link UP'`);
    expect(bridges).toContain('incusbr0');
    expect(bridges).not.toContain('lxcbr0');
  });

  test('NetworkManager, turned on after us, leaves the guests connected', async () => {
    await replaceNetworkd(server);
    await expectOnlyLanIsManaged(server);
    await expectGuestsWork(server);
  });
});
