/** Debian enables and starts a service when it installs its package. The tests and the quickstart start their own servers, and want neither. */
import { existsSync, lstatSync, readdirSync, readlinkSync, renameSync, rmSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';

/** With these variables, a package's scripts start nothing: the first is for systemd, the second for init scripts. */
export const START_NO_SERVICES = { SYSTEMD_OFFLINE: '1', RUNLEVEL: '1' };

/**
 * The links that make a host start services at boot, and the aliases of enabled units.
 * @param {string} etc
 */
export function bootLinks(etc = '/etc') {
  /** @type {(directory: string, pattern: RegExp) => string[]} */
  const find = (directory, pattern) =>
    (existsSync(directory) ? readdirSync(directory) : []).filter((name) => pattern.test(name)).map((name) => join(directory, name));
  const units = join(etc, 'systemd/system');
  return [
    ...[units, ...find(units, /\.(wants|requires)$/)].flatMap((directory) => find(directory, /./)),
    ...find(etc, /^rc[2-5S]\.d$/).flatMap((directory) => find(directory, /^S\d\d/)),
  ].filter((path) => lstatSync(path).isSymbolicLink());
}

/**
 * Disables the services that some packages brought, as `systemctl disable` and `update-rc.d disable` do. A host may have neither program.
 * @param {readonly string[]} links Those of {@link bootLinks} that the installation added.
 * @param {readonly string[]} files The files of the new packages. A link to any other service stays.
 * @returns {string[]} The names of the services.
 */
export function disableServices(links, files) {
  const brought = new Set(files.filter((file) => /\/(systemd\/system|init\.d)$/.test(dirname(file))).map((file) => basename(file)));
  const disabled = new Set();
  for (const link of links) {
    const name = basename(readlinkSync(link));
    if (!brought.has(name)) continue;
    if (/\/rc.\.d$/.test(dirname(link))) renameSync(link, join(dirname(link), `K01${name}`));
    else rmSync(link);
    disabled.add(name.replace(/\.service$/, ''));
  }
  return [...disabled].sort((a, b) => a.localeCompare(b));
}
