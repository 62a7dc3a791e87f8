/** What ordinary files have and a restricted project forbids, in the nearest form that it allows (decision 106). */
import type { OciFile } from '@incus/api/instances/oci-files.js';
import { GRACE_KEY } from '@incus/api/server/stack.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { LOG_SIZE_DEFAULT, RESTRICTED_LOG_FILES_MAX } from '@incus/api/instances/oci-process.js';
import { parseByteSize } from '@incus/api/values/units.js';
import type { YamlValue } from '../yaml-value.js';
import { given } from './known-keys.js';
import { base64Of, SENT_BYTES_MAX } from './sent-files.js';
import type { Stack } from './stack.js';

/** Keys whose higher values are forbidden. A service works with their defaults too. */
const BOUNDED: Readonly<Record<string, (value: string) => boolean>> = {
  'limits.kernel.memlock': (value) => value.includes('unlimited'),
  'oci.log.files': (value) => Number(value) > RESTRICTED_LOG_FILES_MAX,
  'oci.log.size': (value) => parseByteSize(value) > parseByteSize(LOG_SIZE_DEFAULT),
};

export function withAllowedKeys(config: ConfigMap, service: YamlValue, { layout, files }: Stack): ConfigMap {
  if (layout.data?.blocks_low_level !== true) return config;
  const { 'boot.host_shutdown_timeout': grace, ...others } = config;
  const excessive = Object.keys(others).filter((key) => BOUNDED[key]?.(others[key] ?? ''));
  for (const key of excessive)
    files.warn(service.problem(`${key}=${others[key]} is left out, because it needs restricted.containers.lowlevel=allow`));
  const allowed = Object.entries(others).filter(([key]) => !excessive.includes(key));
  return { ...Object.fromEntries(allowed), ...given({ [GRACE_KEY]: grace }) };
}

/** The client's own file, in place of the server's. @returns Undefined if it has none */
export function timeZoneFile(value: YamlValue, source: string, path: string, { files }: Stack): OciFile | undefined {
  const facts = files.stat(source);
  const isSent = facts?.kind === 'file' && facts.size <= SENT_BYTES_MAX;
  const result = isSent ? "the service gets a copy of the client's" : 'it is left out. Set the variable TZ instead';
  files.warn(value.problem(`the project cannot mount ${source} of the server, so ${result}`));
  return isSent ? { path, content: base64Of(files.read(source)), mode: 0o444, uid: 0, gid: 0 } : undefined;
}
