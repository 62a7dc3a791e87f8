/** What ordinary files have and a restricted project forbids, in the nearest form that it allows (decision 106). */
import type { OciFile } from '@incus/api/instances/oci-files.js';
import { GRACE_KEY } from '@incus/api/server/stack.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { YamlValue } from '../yaml-value.js';
import { given } from './known-keys.js';
import { base64Of, SENT_BYTES_MAX } from './sent-files.js';
import type { Stack } from './stack.js';

const MEMLOCK = 'limits.kernel.memlock';

export function withAllowedKeys(config: ConfigMap, service: YamlValue, { layout, files }: Stack): ConfigMap {
  if (layout.data?.blocks_low_level !== true) return config;
  const { 'boot.host_shutdown_timeout': grace, [MEMLOCK]: memlock, ...others } = config;
  const isUnlimited = memlock?.includes('unlimited') === true;
  if (isUnlimited)
    files.warn(service.get('ulimits').get('memlock').problem('ignored, because it needs restricted.containers.lowlevel=allow'));
  return { ...others, ...given({ [GRACE_KEY]: grace, [MEMLOCK]: !isUnlimited && memlock }) };
}

/** The client's own file, in place of the server's. @returns Undefined if it has none */
export function timeZoneFile(value: YamlValue, source: string, path: string, { files }: Stack): OciFile | undefined {
  const facts = files.stat(source);
  const isSent = facts?.kind === 'file' && facts.size <= SENT_BYTES_MAX;
  const result = isSent ? "the service gets a copy of the client's" : 'it is left out. Set the variable TZ instead';
  files.warn(value.problem(`the project cannot mount ${source} of the server, so ${result}`));
  return isSent ? { path, content: base64Of(files.read(source)), mode: 0o444, uid: 0, gid: 0 } : undefined;
}
