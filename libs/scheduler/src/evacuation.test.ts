import { describe, expect, test } from '@jest/globals';
import { type EvacuationInput, type InstancePlan, type MovableInstance, planEvacuation, planRestore } from './evacuation.js';
import type { Candidate } from './placement.js';

const member = (name: string, changes: Partial<Candidate> = {}): Candidate => ({
  name,
  unavailable: undefined,
  scheduler: 'all',
  groups: ['default'],
  architectures: [2],
  instanceCount: 0,
  pools: new Set(['local']),
  networks: new Set(),
  ...changes,
});
let id = 0;
const instance = (name: string, changes: Partial<MovableInstance> = {}): MovableInstance => ({
  id: ++id,
  project: 'default',
  name,
  location: 'm1',
  policy: 'auto',
  bound: undefined,
  isRunning: true,
  canMoveLive: false,
  ranBefore: true,
  startsByItself: true,
  graceMs: 1000,
  wish: { group: '', allowedGroups: undefined, architectures: [2], pools: ['local'], networks: [] },
  ...changes,
});
const stopped = { isRunning: false, ranBefore: false, startsByItself: false };
const plan = (changes: Partial<EvacuationInput>) =>
  planEvacuation({
    member: 'm1',
    instances: [],
    candidates: [member('m1'), member('m2'), member('m3')],
    mode: 'auto',
    isResumed: false,
    ...changes,
  });
const lines = (plans: readonly InstancePlan[]): string[] =>
  plans.map(({ instance: { name }, steps }) =>
    [
      name,
      ...steps.map((step) =>
        step.kind === 'move'
          ? `${step.isLive === true ? 'live ' : ''}to ${step.to}`
          : step.kind === 'stop'
            ? `stop ${step.graceMs}`
            : 'start',
      ),
    ].join(', '),
  );

describe('the evacuation of a member', () => {
  test('does with each instance what its policy says', () => {
    const { plans } = plan({
      instances: [
        instance('auto'),
        instance('bound', { bound: 'its device "disk" is bound to the member' }),
        instance('migrate', { policy: 'migrate', bound: 'its device "disk" is bound to the member' }),
        instance('stop', { policy: 'stop' }),
        instance('force', { policy: 'force-stop' }),
        instance('live', { policy: 'live-migrate', ...stopped }),
        instance('idle', stopped),
        instance('machine', { canMoveLive: true }),
        instance('idle-stays', { policy: 'stop', ...stopped }),
      ],
    });
    expect(lines(plans)).toEqual([
      'auto, stop 1000, to m2, start',
      'bound, stop 1000',
      'migrate, stop 1000, to m3, start',
      'stop, stop 1000',
      'force, stop 0',
      'live, to m2',
      'idle, to m3',
      'machine, live to m2',
      'idle-stays',
    ]);
    expect(plans[1]?.reason).toContain('is bound to the member');
  });

  test('can be told what to do with all of them', () => {
    const instances = [instance('a', { policy: 'stop' }), instance('b', { bound: 'its device' })];
    expect(lines(plan({ instances, mode: 'migrate' }).plans)).toEqual(['a, stop 1000, to m2, start', 'b, stop 1000, to m3, start']);
    expect(lines(plan({ instances, mode: 'force-stop' }).plans)).toEqual(['a, stop 0', 'b, stop 0']);
  });

  test('keeps the memory of a machine that asks for it', () => {
    const { plans } = plan({ instances: [instance('machine', { policy: 'stateful-stop', canMoveLive: true })] });
    expect(plans.map(({ steps }) => steps)).toEqual([[{ kind: 'stateful-stop' }]]);
  });

  test('names what cannot be done, only where it would have to be', () => {
    const instances = [instance('runs', { policy: 'stateful-stop' }), instance('idle', { policy: 'stateful-stop', ...stopped })];
    const { unsupported, plans } = plan({ instances });
    expect(unsupported.map(({ instance: { name }, what }) => `${name}: ${what}`)).toEqual([
      'runs: stateful stop of instances without migration.stateful',
    ]);
    expect(lines(plans)).toEqual(['idle']);
    expect(plan({ instances, mode: 'live-migrate' }).unsupported).toHaveLength(1);
  });

  test('spreads them as they would be when all have arrived, and not to where they are not wanted', () => {
    const candidates = [
      member('m1'),
      member('m2', { instanceCount: 1 }),
      member('m3'),
      member('m4', { unavailable: 'is evacuated' }),
      member('m5', { scheduler: 'manual' }),
    ];
    const { plans } = plan({ candidates, instances: ['a', 'b', 'c', 'd'].map((name) => instance(name, stopped)) });
    expect(lines(plans)).toEqual(['a, to m3', 'b, to m2', 'c, to m3', 'd, to m2']);
  });

  test('stops an instance that has nowhere to go, and says why', () => {
    const [only] = plan({ candidates: [member('m1'), member('m2', { pools: new Set() })], instances: [instance('a')] }).plans;
    expect(lines([only as InstancePlan])).toEqual(['a, stop 1000']);
    expect(only).toMatchObject({ isStranded: true, reason: 'no member will do: m2 does not have the storage pool local' });
    expect(plan({ candidates: [member('m1')], instances: [instance('a')] }).plans[0]?.reason).toBe('no member will do: there is no other');
  });

  test('that was interrupted starts what it had stopped', () => {
    const instances = [instance('a', { isRunning: false, startsByItself: false })];
    expect(lines(plan({ instances }).plans)).toEqual(['a, to m2']);
    expect(lines(plan({ instances, isResumed: true }).plans)).toEqual(['a, to m2, start']);
  });
});

test('a member that is restored gets back what ran on it, running', () => {
  const plans = planRestore({
    member: 'm1',
    here: [instance('stopped', { isRunning: false }), instance('never ran', stopped), instance('runs')],
    away: [
      instance('busy', { location: 'm2' }),
      instance('idle', { location: 'm3', ...stopped }),
      instance('cut', { location: 'm2', isRunning: false }),
    ],
  });
  expect(lines(plans)).toEqual(['stopped, start', 'busy, stop 1000, to m1, start', 'idle, to m1', 'cut, to m1, start']);
});

describe('a running VM that needs a CPU flag', () => {
  const vm = (lacking: readonly string[], changes: Partial<MovableInstance> = {}): MovableInstance =>
    instance('v', { canMoveLive: true, cpuRefusals: new Map(lacking.map((name) => [name, 'lacks the CPU flag avx2'])), ...changes });

  test('migrates to a member that has it, or else is restarted', () => {
    expect(lines(plan({ instances: [vm(['m2'])] }).plans)).toEqual(['v, live to m3']);
    const { plans } = plan({ instances: [vm(['m2', 'm3'])] });
    expect([...lines(plans), plans[0]?.reason]).toEqual(['v, stop 1000, to m2, start', 'needs a restart: m2 lacks the CPU flag avx2']);
    expect(lines(planRestore({ member: 'm1', here: [], away: [vm(['m1'])] }))).toEqual(['v, stop 1000, to m1, start']);
  });

  test('is not restarted when live migration was asked for', () => {
    const strict = vm(['m1', 'm2', 'm3'], { policy: 'live-migrate' });
    expect(lines(plan({ instances: [strict] }).plans)).toEqual(['v, live to m2']);
    expect(lines(planRestore({ member: 'm1', here: [], away: [strict] }))).toEqual(['v, live to m1']);
  });
});

describe('a container that keeps its memory', () => {
  const keeper = (changes: Partial<MovableInstance> = {}): MovableInstance => instance('c', { keepsMemory: true, ...changes });
  const lacking = (...names: string[]): Partial<MovableInstance> => ({
    cpuRefusals: new Map(names.map((name) => [name, 'has a CPU without avx2'])),
  });
  const away = (changes: Partial<MovableInstance>) => plan({ instances: [keeper(changes)] }).plans;
  const back = (changes: Partial<MovableInstance>) => planRestore({ member: 'm1', here: [], away: [keeper(changes)] });
  const shortStop = (to: string, reason: string) => [
    { steps: [{ kind: 'move', to, isRefresh: true }], reason: expect.stringContaining(reason) },
  ];

  test.each(['auto', 'refresh-migrate', 'live-migrate'] as const)('moves away and back with it under %s', (policy) => {
    expect(away({ policy })).toMatchObject(shortStop('m2', 'keeps its memory'));
    expect(back({ policy })).toMatchObject(shortStop('m1', 'keeps its memory'));
  });

  test('goes to a member that can resume it, or else restarts with the reason', () => {
    expect(away(lacking('m2'))).toMatchObject(shortStop('m3', 'keeps its memory'));
    expect(away(lacking('m2', 'm3'))).toMatchObject(shortStop('m2', 'needs a restart: m2 has a CPU without avx2'));
    expect(back(lacking('m1'))).toMatchObject(shortStop('m1', 'needs a restart: m1 has a CPU without avx2'));
  });

  test('restarts on any member if its memory cannot be saved', () => {
    expect(away({ memoryObstacle: 'it runs systemd', ...lacking('m2') })).toMatchObject(
      shortStop('m2', 'needs a restart: it runs systemd'),
    );
  });

  test('restarts under migrate, and stays under stateful-stop', () => {
    expect(lines([...away({ policy: 'migrate' }), ...back({ policy: 'migrate' })])).toEqual([
      'c, stop 1000, to m2, start',
      'c, stop 1000, to m1, start',
    ]);
    expect(away({ policy: 'stateful-stop' })).toMatchObject([{ steps: [{ kind: 'stateful-stop' }] }]);
  });

  test('is not started on the target if it has start protection', () => {
    const plans = [...away({ isStartProtected: true }), ...back({ isStartProtected: true })];
    expect(lines(plans)).toEqual(['c, stop 1000, to m2', 'c, stop 1000, to m1']);
  });
});

test.each(['migrate', 'refresh-migrate'] as const)(
  'with start protection and %s, an instance moves away and back, and is not started',
  (policy) => {
    const guarded = instance('a', { policy, isStartProtected: true });
    const kinds = (plans: readonly InstancePlan[]): string[][] => plans.map(({ steps }) => steps.map(({ kind }) => kind));
    const { plans } = plan({ instances: [guarded] });
    expect([kinds(plans), plans[0]?.reason]).toEqual([[['stop', 'move']], expect.stringContaining('security.protection.start')]);
    const restored = planRestore({ member: 'm1', here: [{ ...guarded, isRunning: false }], away: [guarded] });
    expect(kinds(restored)).toEqual([[], ['stop', 'move']]);
    expect(JSON.stringify([plans, restored])).not.toContain('isRefresh');
  },
);

test('a group goes to one member that can take all of it, or stays', () => {
  const group = [1001, 1002];
  const first = instance('first', { id: 1001, group });
  const targetsWith = (changes: Partial<MovableInstance>) =>
    plan({ instances: [first, instance('second', { id: 1002, group, ...changes })] }).plans.map(
      ({ steps }) => steps.find((step) => step.kind === 'move')?.to,
    );
  expect(targetsWith({})).toEqual(['m2', 'm2']);
  expect(targetsWith({ wish: { ...first.wish, unfit: new Map([['m2', 'has no copy']]) } })).toEqual(['m3', 'm3']);
  expect(targetsWith({ policy: 'stop' })).toEqual([undefined, undefined]);
});
