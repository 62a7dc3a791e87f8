/** The keys that say how the command of an application container runs. */
import { quote } from '../values/go-text.js';
import { freeForm, guarded, type KeyRules, safe, secret } from '../values/key-rules.js';
import { byteSizeError, parseByteSize } from '../values/units.js';
import { type Check, inRange, isBool, listOf, optional } from '../values/value-checks.js';
import { lowLevelUnless } from './instance-guards.js';
import { ociFilesError } from './oci-files.js';

/** The index is the kernel's number. */
export const CAPABILITIES: readonly string[] = [
  ...['chown', 'dac_override', 'dac_read_search', 'fowner', 'fsetid', 'kill', 'setgid', 'setuid', 'setpcap', 'linux_immutable'],
  ...['net_bind_service', 'net_broadcast', 'net_admin', 'net_raw', 'ipc_lock', 'ipc_owner', 'sys_module', 'sys_rawio', 'sys_chroot'],
  ...['sys_ptrace', 'sys_pacct', 'sys_admin', 'sys_boot', 'sys_nice', 'sys_resource', 'sys_time', 'sys_tty_config', 'mknod', 'lease'],
  ...['audit_write', 'audit_control', 'setfcap', 'mac_override', 'mac_admin', 'syslog', 'wake_alarm', 'block_suspend', 'audit_read'],
  ...['perfmon', 'bpf', 'checkpoint_restore'],
];

const capability: Check = (value) =>
  CAPABILITIES.includes(value) ? undefined : `Unknown capability ${quote(value)}. Write it as in "net_admin", or use "none" alone`;

const capabilities: Check = (value) => (value === 'none' ? undefined : listOf(capability)(value));

const ID_MAX = 2 ** 32 - 2;

const account: Check = (value) => {
  if (/^\d+$/.test(value)) return Number(value) > ID_MAX ? `ID ${value} is too large` : undefined;
  return /^\w[\w.@$-]{0,254}$/.test(value) ? undefined : `Invalid name or ID ${quote(value)}`;
};

export const userAndGroup: Check = (value) => {
  const parts = value.split(':');
  return parts.length > 2 ? 'Expected USER or USER:GROUP' : parts.map(account).find((error) => error !== undefined);
};

const SIGNALS =
  'HUP INT QUIT ILL TRAP ABRT IOT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO POLL PWR SYS';

const signal: Check = (value) => {
  const name = value.toUpperCase().replace(/^SIG/, '');
  const isNumber = /^[1-9]\d?$/.test(name) && Number(name) <= 64;
  const isKnown = isNumber || SIGNALS.split(' ').includes(name) || /^RT(MIN(\+([12]?\d|30))?|MAX(-([12]?\d|30))?)$/.test(name);
  return isKnown ? undefined : `Unknown signal ${quote(value)}. Use a name such as SIGTERM, or a number`;
};

const sizeFrom =
  (least: string): Check =>
  (value) =>
    byteSizeError(value) ?? (parseByteSize(value) < parseByteSize(least) ? `Must be at least ${least}` : undefined);

/** The variables in `oci.environment`. Undefined if it is no JSON object of strings. */
export function parseOciEnvironment(text: string): Readonly<Record<string, string>> | undefined {
  try {
    const value: unknown = JSON.parse(text || '{}');
    const isObject = typeof value === 'object' && value !== null && !Array.isArray(value);
    return isObject && Object.values(value).every((item) => typeof item === 'string') ? (value as Record<string, string>) : undefined;
  } catch {
    return undefined;
  }
}

const environment: Check = (value) => {
  const variables = parseOciEnvironment(value);
  if (variables === undefined) return 'Must be a JSON object of strings';
  for (const [name, text] of Object.entries(variables)) {
    if (!/^[^=\0]+$/.test(name)) return `Invalid variable name ${quote(name)}`;
    if (text.includes('\0')) return `Variable ${quote(name)} contains a NUL character`;
  }
  return undefined;
};

export const LOG_SIZE_DEFAULT = '10MiB';
export const LOG_FILES_DEFAULT = 3;
export const RESTRICTED_LOG_FILES_MAX = 10;

// The log is on the host's disk, and counts towards no quota.
const LOG_SIZE = lowLevelUnless((value) => byteSizeError(value) === undefined && parseByteSize(value) <= parseByteSize(LOG_SIZE_DEFAULT));
const LOG_FILES = lowLevelUnless((value) => Number(value) <= RESTRICTED_LOG_FILES_MAX);

export const OCI_PROCESS_RULES: KeyRules = {
  // It only takes capabilities away.
  'oci.capabilities': safe(optional(capabilities)),
  'oci.environment': secret(optional(environment)),
  'oci.files': secret(optional(ociFilesError)),
  'oci.groups': freeForm(optional(listOf(account))),
  'oci.init': safe(optional(isBool)),
  'oci.log.files': guarded(LOG_FILES, optional(inRange(1, 100))),
  'oci.log.size': guarded(LOG_SIZE, optional(sizeFrom('4KiB'))),
  'oci.no_new_privileges': safe(optional(isBool)),
  'oci.readonly': safe(optional(isBool)),
  // Its pages count towards `limits.memory`.
  'oci.shm_size': safe(optional(sizeFrom('4KiB'))),
  'oci.stdin': safe(optional(isBool)),
  'oci.stop_signal': safe(optional(signal)),
  'oci.tty': safe(optional(isBool)),
  'oci.user': freeForm(optional(userAndGroup)),
};
