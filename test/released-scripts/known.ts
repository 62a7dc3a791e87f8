/** The only results that may differ from those of the previous release. Each has an entry in the changelog. */

export const CLIENTS = ['old', 'new'] as const;
export type Client = (typeof CLIENTS)[number];

export interface KnownDifference {
  readonly script: string;
  readonly clients: readonly Client[];
  /** A part of the release's output, and what replaces it. The rest must still agree. */
  readonly was: string;
  readonly now: string;
  /** A `###` heading in this release's section of `CHANGELOG.md`. */
  readonly heading: string;
}

export const KNOWN_DIFFERENCES: readonly KnownDifference[] = [
  {
    script: 'commands/access-token',
    clients: ['old', 'new'],
    was: 'operator: 0',
    now: 'operator: 1',
    heading: 'A role that is as good as root needs a flag',
  },
  {
    script: 'commands/export-again',
    clients: ['new'],
    was: 'second export: 0\nsecond',
    now: 'second export: 1\nfirst',
    heading: 'Export does not overwrite a file',
  },
  {
    script: 'commands/info-secrets',
    clients: ['new'],
    was: 'shown: 1',
    now: 'shown: 0',
    heading: 'Info hides secrets',
  },
  {
    script: 'commands/former-flags',
    clients: ['new'],
    was: '--set: 0\n--merge: 0',
    now: '--set: 1\n--merge: 1',
    heading: 'Apply has no --set and no --merge',
  },
  {
    script: 'commands/former-key',
    clients: ['old', 'new'],
    was: 'set: 0',
    now: 'set: 1',
    heading: 'Health reports every error',
  },
];
