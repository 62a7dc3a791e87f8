import type { Check } from '@incus/api/values/value-checks.js';

/** A name of a cluster, user, pool or file system. It becomes part of arguments and file names. Empty: the default. */
export const cephName: Check = (value) =>
  /^(\w[\w.+-]*)?$/.test(value) ? undefined : 'Use letters, digits and ".", "_", "+" or "-", and begin with a letter or digit';
