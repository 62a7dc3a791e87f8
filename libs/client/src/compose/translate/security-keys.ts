import { CAPABILITIES } from '@incus/api/instances/oci-process.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { YamlValue } from '../yaml-value.js';
import { given } from './known-keys.js';
import type { Stack } from './stack.js';

const DOCKER_CAPABILITIES =
  'chown dac_override fowner fsetid kill setgid setuid setpcap net_bind_service net_raw sys_chroot mknod audit_write setfcap'.split(' ');

/** The kernel honours these only for the root user of the host. */
const HOST_CAPABILITIES: ReadonlyMap<string, string> = new Map([
  ['sys_module', 'cannot load kernel modules. Load them on the host, or set linux.kernel_modules below x-incus.config'],
  ['sys_time', 'cannot set the clock. Set it on the host'],
  ['sys_rawio', 'has no raw access to hardware. Set "privileged" if it needs that'],
]);

const capabilitiesIn = (list: YamlValue): string[] =>
  list.items().map((item) => {
    const name = item.text().toLowerCase().replace(/^cap_/, '');
    return name === 'all' || CAPABILITIES.includes(name) ? name : item.fail(`there is no capability ${quote(item.text())}`);
  });

function capabilitiesOf(service: YamlValue, { layout, files }: Stack): string {
  const [added, dropped] = [capabilitiesIn(service.get('cap_add')), capabilitiesIn(service.get('cap_drop'))];
  // The services of an earlier release have run with all capabilities, and may need them.
  if (service.get('privileged').flag() || (!layout.own_networks && added.length + dropped.length === 0)) return '';
  for (const [name, text] of HOST_CAPABILITIES)
    if (added.includes(name))
      files.warn(service.get('cap_add').problem(`even with ${name.toUpperCase()}, an unprivileged container ${text}`));
  const isKept = (name: string): boolean =>
    added.includes('all')
      ? !dropped.includes(name)
      : added.includes(name) || (DOCKER_CAPABILITIES.includes(name) && !dropped.includes(name) && !dropped.includes('all'));
  return CAPABILITIES.filter(isKept).join(',') || 'none';
}

const OPTIONS: ReadonlyMap<string, ConfigMap> = new Map<string, ConfigMap>([
  ['no-new-privileges', { 'oci.no_new_privileges': 'true' }],
  ['no-new-privileges=true', { 'oci.no_new_privileges': 'true' }],
  ['no-new-privileges=false', {}],
  ['seccomp=unconfined', { 'security.syscalls.deny_default': 'false' }],
  ['apparmor=unconfined', { 'raw.lxc': 'lxc.apparmor.profile = unconfined' }],
  ['apparmor=docker-default', {}],
  // Containers get no SELinux labels.
  ['label=disable', {}],
]);

const optionKeys = (option: YamlValue): ConfigMap =>
  OPTIONS.get(option.text().replace(/[:=]/, '=')) ??
  option.fail(`${quote(option.text())} is not supported. Remove it, or set security.syscalls.* or raw.apparmor below x-incus.config`);

export const securityKeys = (service: YamlValue, stack: Stack): ConfigMap => ({
  ...given({
    'security.privileged': service.get('privileged').flag() && 'true',
    'oci.readonly': service.get('read_only').flag() && 'true',
    'oci.capabilities': capabilitiesOf(service, stack),
  }),
  ...Object.fromEntries(
    service
      .get('security_opt')
      .items()
      .flatMap((option) => Object.entries(optionKeys(option))),
  ),
});
