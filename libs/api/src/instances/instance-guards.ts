/** What a restricted project needs for the keys of instances that reach the host. `projects/project-restrictions.ts` enforces it. */
import { isFalse, isFalseOrEmpty, isTrue } from '../values/go-text.js';
import { byOwnRule, type Guard, onChange } from '../values/key-rules.js';

const [CONTAINERS, VMS] = ['restricted.containers.lowlevel', 'restricted.virtual-machines.lowlevel'];

export const LOW_LEVEL: Guard = { by: [CONTAINERS, VMS], judged: 'always' };
export const LOW_LEVEL_CONTAINER: Guard = { by: [CONTAINERS], judged: 'always' };
export const LOW_LEVEL_VM: Guard = { by: [VMS], judged: 'always' };

export const INTERCEPTION: Guard = {
  by: ['restricted.containers.interception'],
  judged: 'always',
  isHarmless: isFalseOrEmpty,
  reason: 'Container syscall interception is forbidden',
};

export const NESTING: Guard = {
  by: ['restricted.containers.nesting'],
  judged: 'always',
  isHarmless: (value) => !isTrue(value),
  reason: 'Container nesting is forbidden',
};

export const PRIVILEGE: Guard = { ...NESTING, by: ['restricted.containers.privilege'], reason: 'Privileged containers are forbidden' };

/** The daemon's own records: who may write them can make it do things. */
export const VOLATILE: Guard = byOwnRule(CONTAINERS, VMS);

/** NVIDIA's hook runs on the host, and hands its driver to the container. */
export const NVIDIA: Guard = onChange(['restricted.devices.gpu', CONTAINERS], isFalse);

/** For keys of containers that Incus lets every project set. */
export const lowLevelUnless = (isHarmless?: Guard['isHarmless']): Guard => onChange([CONTAINERS], isHarmless);

/** A percentage is a weight, and every other instance has 100. */
export const CPU_WEIGHT: Guard = {
  ...lowLevelUnless((value) => !value.endsWith('%') || Number.parseInt(value, 10) <= 100),
  reason: `A share above 100% needs ${CONTAINERS}=allow`,
};

/** The lines of a deny list go into the seccomp policy, where other actions would allow or intercept a call. */
export const onlyDenies = (list: string): boolean =>
  list.split('\n').every((line) => /^(\w+( (kill|trap|errno \d+))?|\[\w+\])?$/.test(line.trim()));
