/** The labels of a Compose file become `user.*` keys. They often hold API keys for dashboards and proxies. */
import { APPLY_KEYS } from './apply.js';
import { STACK_SET_PREFIX } from './stack.js';
import type { ConfigMap } from '../values/config-map.js';
import { NOTES_KEY, TAGS_KEY, TODO_KEY } from '../instances/annotations.js';
import { APPLICATION_KEY } from '../instances/oci-config.js';

const ANNOTATIONS: readonly string[] = [NOTES_KEY, TAGS_KEY, TODO_KEY];

/** All `user.*` keys but our own. */
export const mayBeLabel = (key: string): boolean => /^user\.(?!(apply|compose|fork)\.)/.test(key) && !ANNOTATIONS.includes(key);

/** Whether an instance or a volume can have labels. A copy or fork of a service keeps them, but is in no stack. */
export const hasLabels = (config: ConfigMap): boolean =>
  APPLICATION_KEY in config || (config[APPLY_KEYS.set] ?? '').includes(`/${STACK_SET_PREFIX}`);
