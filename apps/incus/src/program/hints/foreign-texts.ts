/**
 * Recognizes the failures that arrive as text: from a server, which may be stock Incus, from the operating system, or from the client
 * library. The client's own code throws a `CodedError` instead.
 */
import type { Hint, HintCode } from '../../coded-error.js';

/** The first match counts. The first group of a pattern is the word of its hint. */
const TEXTS: readonly (readonly [text: RegExp, code: HintCode])[] = [
  [/daemon doesn't appear to be started/, 'no-daemon'],
  [/needed permissions to talk to/, 'no-socket-rights'],
  [/OCI image .*(connection refused|no such host)/, 'no-registry'],
  [/Unable to connect to|connection refused|no such host/, 'unreachable'],
  [/not available on the network|isn't listening on/, 'not-listening'],
  [/^not authorized$/, 'untrusted'],
  [/isn't part of a cluster/, 'not-clustered'],
  [/^Invalid (format)/, 'flag-value'],
  [/^(?:Unknown \w+|Invalid) (type)/, 'flag-value'],
  [/^cannot set '[^.']*' to .*: unknown key/, 'server-key'],
  [/^Invalid instance name(: \S+)?$/, 'snapshot-name'],
  [/Provided instance type doesn't exist: (vm|virtual)/, 'vm-type'],
  [/Unsupported device type/, 'device-type'],
  [/[Dd]evice (doesn't exist|already exists)/, 'device-name'],
  [/Profile not found|Requested profile/, 'no-profile'],
  [/^Alias \S+ doesn't exist/, 'unknown-alias'],
  [/^Command not found/, 'no-program'],
  [/^Failed to write .*file does not exist/, 'no-guest-directory'],
  [/file does not exist/, 'no-guest-file'],
  [/: is a directory/, 'directory'],
  [/no such file or directory|path doesn't exist/, 'no-file'],
  [/^\w+ \S+: permission denied/, 'no-file-rights'],
  [/^yaml: /, 'yaml'],
];

export function hintOfText(message: string): Hint | undefined {
  for (const [pattern, code] of TEXTS) {
    const match = pattern.exec(message);
    if (match !== null) return { code, word: match[1] ?? '' };
  }
  return undefined;
}
