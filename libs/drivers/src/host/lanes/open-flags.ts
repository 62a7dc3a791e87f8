import { constants } from 'node:fs';

const { O_APPEND, O_CREAT, O_EXCL, O_RDONLY, O_RDWR, O_TRUNC, O_WRONLY } = constants;

const NAMED = {
  r: O_RDONLY,
  'r+': O_RDWR,
  w: O_WRONLY | O_CREAT | O_TRUNC,
  wx: O_WRONLY | O_CREAT | O_TRUNC | O_EXCL,
  a: O_WRONLY | O_CREAT | O_APPEND,
  'a+': O_RDWR | O_CREAT | O_APPEND,
};

export type OpenFlags = keyof typeof NAMED | number;

export const numberOfFlags = (flags: OpenFlags): number => (typeof flags === 'number' ? flags : NAMED[flags]);

export const changesFile = (flags: OpenFlags): boolean => (numberOfFlags(flags) & (O_CREAT | O_TRUNC)) !== 0;
