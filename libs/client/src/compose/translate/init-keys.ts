import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { YamlValue } from '../yaml-value.js';
import type { Stack } from './stack.js';

/** Process 1 and its streams. A service of an earlier release gets no keys, because they would restart it. */
export function initKeys(key: string, service: YamlValue, { name, layout, files }: Stack): ConfigMap {
  const init = service.get('init');
  const tty = service.get('tty');
  const stdin = service.get('stdin_open');
  const earlier = layout.earlier_services;
  const isChosen = service.get('x-incus').get('config').get('oci.init').isGiven;
  const byDefault = layout.keeps_init === true;
  // Without keys, the service is the same for clients of every release.
  if (byDefault && !isChosen && [init, tty, stdin].every((value) => value.flag(true))) return {};
  if (earlier !== undefined && (!earlier.includes(key) || isChosen)) {
    const hasTerminal = tty.flag(byDefault);
    // As in Docker, a terminal is the input too.
    const hasInput = stdin.flag(byDefault) || hasTerminal;
    return { 'oci.init': String(init.flag(byDefault)), 'oci.tty': String(hasTerminal), 'oci.stdin': String(hasInput) };
  }
  const reason = `the service keeps the init and the terminal that it was created with. Run "incus stack down ${name}", which keeps the volumes, and apply again`;
  for (const value of [init, tty, stdin]) if (!value.flag(true)) files.warn(value.problem(reason));
  return {};
}
