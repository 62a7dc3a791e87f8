import { describe, expect, test } from '@jest/globals';
import { NamesHistory, problemsOfNames } from '../harness/daemons/names-history.js';
import { runDaemons } from '../harness/daemons/daemons-run.js';

/** Not what it takes, which is well under a minute, but what a machine without time may make of it. */
const TIMEOUT_MS = 600_000;

test(
  'three whole daemons that are killed, cut off, filled up and joined lose nothing that was acknowledged, and nothing stays half',
  async () => {
    const lines: string[] = [];
    const result = await runDaemons({
      seed: 5,
      faults: ['kill the leader', 'cut one way', 'join under faults', 'clock an hour ahead', 'full disk', 'power loss'],
      clientsPerMember: 2,
      thinkMs: 40,
      maintainEveryMs: 5000,
      spans: { min: 300, max: 1200 },
      calmMs: { min: 100, max: 300 },
      say: (line) => lines.push(line),
    });
    expect({ problems: result.problems, lines: result.problems.length > 0 ? lines : [] }).toEqual({ problems: [], lines: [] });
    expect(result.acknowledged).toBeGreaterThan(20);
    expect(result.operations.begun).toBeGreaterThan(5);
  },
  TIMEOUT_MS,
);

describe('of a collection the harness finds', () => {
  type Change = readonly [kind: 'create' | 'delete', begin: number, end: number | 'failed' | 'unknown'];
  const of = (changes: readonly Change[], reads: readonly (readonly [begin: number, names: readonly string[]])[]): string => {
    const history = new NamesHistory('thing');
    for (const [kind, begin, end] of changes) {
      const isOver = typeof end === 'number';
      history.changes.push({ name: 'a', kind, begin, end: isOver ? end : Number.POSITIVE_INFINITY, outcome: isOver ? 'ok' : end });
    }
    for (const [begin, names] of reads) history.reads.push({ begin, end: begin + 1, names: new Set(names) });
    return problemsOfNames(history).join();
  };

  test('nothing where all is as it should be', () => {
    const life: readonly Change[] = [
      ['create', 0, 2],
      ['delete', 10, 12],
    ];
    expect(
      of(life, [
        [0, []],
        [1, ['a']],
        [3, ['a']],
        [10, []],
        [11, []],
        [13, []],
      ]),
    ).toBe('');
    expect(
      of(
        [['create', 0, 'unknown']],
        [
          [5, []],
          [7, ['a']],
          [9, ['a']],
        ],
      ),
    ).toBe('');
    expect(of([['create', 0, 'failed']], [[5, []]])).toBe('');
  });

  test.each<[string, readonly Change[], readonly (readonly [number, readonly string[]])[], string]>([
    ['what is lost', [['create', 0, 2]], [[3, []]], 'was there'],
    [
      'what is lost after it was seen, whatever its client knows',
      [['create', 0, 'unknown']],
      [
        [3, ['a']],
        [5, []],
      ],
      'was there',
    ],
    ['what was refused and is there', [['create', 0, 'failed']], [[3, ['a']]], 'refused'],
    [
      'what comes back',
      [
        ['create', 0, 2],
        ['delete', 3, 4],
      ],
      [[6, ['a']]],
      'was gone',
    ],
    [
      'what is seen to go and to come back',
      [
        ['create', 0, 2],
        ['delete', 3, 'unknown'],
      ],
      [
        [5, []],
        [7, ['a']],
      ],
      'was gone',
    ],
    ['what nobody made', [], [[3, ['b']]], 'by nobody'],
  ])('%s', (_what, changes, reads, words) => {
    expect(of(changes, reads)).toContain(words);
  });
});
