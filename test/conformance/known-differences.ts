import { EVERYWHERE } from './known/everywhere.js';
import { INSTANCES } from './known/instances.js';
import type { KnownDifference } from './known/known-difference.js';
import { OBJECTS } from './known/objects.js';
import { RELEASED } from './known/released.js';
import { SERVER } from './known/server.js';

/** Everything the comparison may find. Which file an entry is in says nothing: its `exchange` says what it is about. */
export const KNOWN_DIFFERENCES: readonly KnownDifference[] = [...EVERYWHERE, ...SERVER, ...OBJECTS, ...INSTANCES, ...RELEASED];
