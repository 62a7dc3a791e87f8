import { isFalse, isTrue } from '@incus/api/values/go-text.js';
import type { SyscallRule } from './interception.js';

type Config = Readonly<Record<string, string>>;

/** What no container may call: loading kernels and modules, opening files around mount namespaces. */
const DEFAULT_DENIED = ['kexec_load', 'open_by_handle_at', 'init_module', 'finit_module', 'delete_module'];

/** System calls of foreign ABIs (x32, 32 bit) that `security.syscalls.deny_compat` takes away, by kernel symbol. */
const COMPAT_CALLS = [
  ...['rt_sigaction', 'ioctl', 'readv', 'writev', 'recvfrom', 'sendmsg', 'recvmsg', 'ptrace', 'rt_sigpending', 'rt_sigtimedwait'],
  ...['rt_sigqueueinfo', 'sigaltstack', 'timer_create', 'mq_notify', 'kexec_load', 'waitid', 'set_robust_list', 'get_robust_list'],
  ...['vmsplice', 'move_pages', 'preadv64', 'pwritev64', 'rt_tgsigqueueinfo', 'recvmmsg', 'sendmmsg', 'process_vm_readv'],
  ...['process_vm_writev', 'setsockopt', 'getsockopt', 'io_setup', 'io_submit'],
].map((name) => `compat_sys_${name}`);
const X32_CALLS = ['stub_x32_rt_sigreturn', 'stub_x32_execve', 'stub_x32_execveat'];

const ENOSYS = 38;

const POLICY_KEY = /^(raw\.seccomp|security\.syscalls\.(allow|whitelist|(deny|blacklist)(_compat|_default)?))$/;

/** Whether the user has asked for a filter. Without that, a daemon that runs under a filter itself adds none. */
export const asksForFilter = (config: Config): boolean =>
  Object.entries(config).some(([key, value]) => POLICY_KEY.test(key) && value !== '' && !isFalse(value)) ||
  /^[\t ]*lxc\.seccomp\.profile[\t ]*=[\t ]*\S/im.test(config['raw.lxc'] ?? '');

/**
 * The seccomp policy of a container in LXC's format (version 2), or undefined if it has none.
 * @param intercepted Rules for `security.syscalls.intercept.*`. They never apply to a call that the user's list denies.
 * @param hidden Further calls for the default deny list.
 * @param guards From `privilege-guard.ts`. A policy of the user's own, and an allow list, replace them.
 */
export function seccompProfile(
  config: Config,
  architecture: string,
  intercepted: readonly SyscallRule[] = [],
  hidden: readonly string[] = [],
  guards: readonly SyscallRule[] = [],
): string | undefined {
  const raw = config['raw.seccomp'];
  if (raw !== undefined && raw !== '') return raw;
  const allowed = config['security.syscalls.allow'] || config['security.syscalls.whitelist'];
  if (allowed) return `2\nallowlist\n[all]\n${withInterception(allowed.trimEnd(), intercepted)}\n`;
  const lines: string[] = [];
  const useDefault = config['security.syscalls.deny_default'] || config['security.syscalls.blacklist_default'];
  if (!useDefault || isTrue(useDefault)) {
    lines.push('reject_force_umount', '[all]', ...[...DEFAULT_DENIED, ...hidden].map((name) => `${name} errno ${ENOSYS}`));
  }
  // CRIU cannot save an io_uring. Programs do without it, as in Docker.
  if (isTrue(config['migration.stateful'])) lines.push('[all]', `io_uring_setup errno ${ENOSYS}`);
  const denied = config['security.syscalls.deny'] || config['security.syscalls.blacklist'] || '';
  const deniedCalls = new Set(denied.split('\n').map((line) => line.trim().split(/\s/)[0]));
  lines.push(...intercepted.filter(([call]) => !deniedCalls.has(call)).map((rule) => rule.join(' ')));
  lines.push(...guards.map((rule) => rule.join(' ')));
  // Before the section of one architecture, or a 32-bit program would get around the list.
  if (denied) lines.push(denied.trimEnd());
  if (isTrue(config['security.syscalls.deny_compat'] ?? config['security.syscalls.blacklist_compat'])) {
    lines.push(`[${architecture}]`, ...[...COMPAT_CALLS, ...X32_CALLS].map((name) => `${name} errno ${ENOSYS}`));
  }
  return lines.length === 0 ? undefined : `2\ndenylist\n[all]\n${lines.join('\n')}\n`;
}

/** In an allow list, a call that is allowed without a condition is intercepted whatever its arguments are. */
function withInterception(allowed: string, intercepted: readonly SyscallRule[]): string {
  return allowed.replaceAll(/^[ \t]*(\w+)(?: allow)?[ \t]*$/gm, (line, name: string) => {
    const rule = intercepted.find(([call]) => call === name);
    return rule === undefined ? line : `${name} ${rule[1]}`;
  });
}
