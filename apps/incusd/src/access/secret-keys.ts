import type { ConfigMap } from '@incus/api/values/config-map.js';
import { may } from './authorizer.js';
import type { Caller } from './caller.js';
import type { ObjectRef } from './entitlements.js';

/**
 * The configuration of an object as a caller sees it. Only callers who may change the object get its secret keys, so that reading
 * and writing it back never loses one. Compute ETags from the result: a hash over a secret lets a viewer test guesses.
 *
 * @param isSecret From the key registry of the object's type.
 */
export function visibleConfig(caller: Caller, object: ObjectRef, config: ConfigMap, isSecret: (key: string) => boolean): ConfigMap {
  return may(caller, 'can_edit', object) ? config : Object.fromEntries(Object.entries(config).filter(([key]) => !isSecret(key)));
}
