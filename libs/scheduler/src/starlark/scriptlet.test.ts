import { describe, expect, test } from '@jest/globals';
import { ScriptError } from './script-error.js';
import { Scriptlet } from './scriptlet.js';
import { fromData, quoted, type Value } from './values.js';

/** Runs `main` and tells what it returned, as the language writes it; calls of `ask` get their argument back. */
function run(body: string, before = ''): string {
  const indented = body.split('\n').map((line) => `    ${line}`);
  const scriptlet = Scriptlet.compile(`${before}\ndef main():\n${indented.join('\n')}\n`, ['ask']);
  const work = scriptlet.call('main', new Map());
  let step = work.next();
  while (step.done !== true) step = work.next(step.value.args[0] ?? null);
  return quoted(step.value);
}

const failure = (work: () => unknown): string => {
  try {
    work();
  } catch (error) {
    if (error instanceof ScriptError) return error.message;
    throw error;
  }
  return 'nothing';
};

describe('values are as the language has them', () => {
  test.each([
    ['1 + 2 * 3', '7'],
    ['7 // 2, -7 // 2, 7 % -3, -7 % 3', '(3, -4, -2, 2)'],
    ['7 / 2', '3.5'],
    ['4 / 2', '2.0'],
    ['2 * 0x10 + 0b11', '35'],
    ['536870912 * 536870912 * 536870912', '154742504910672534362390528'],
    ['not 0 and "x" or "y"', '"x"'],
    ['[] or None', 'None'],
    ['"a" if 1 > 2 else "b"', '"b"'],
    ['1 == 1.0, "a" < "b", [1, 2] < [1, 3], (1,) == (1,)', '(True, True, True, True)'],
    ['"b" in ["a", "b"], "b" not in {"b": 1}, "ell" in "hello"', '(True, False, True)'],
    ['[1, 2, 3][-1], "abc"[1:], [1, 2, 3, 4][::-2], "abc"[:-1]', '(3, "bc", [4, 2], "ab")'],
    ['{"a": 1, "b": [2]}', '{"a": 1, "b": [2]}'],
    ['[x * y for x in range(3) if x for y in (1, 10)]', '[1, 10, 2, 20]'],
    ['{k: len(k) for k in ["a", "bb"]}', '{"a": 1, "bb": 2}'],
    ['"%s has %d of %s" % ("c1", 3, [1])', '"c1 has 3 of [1]"'],
    ['"{} {1} {name}".format("a", "b", name = "c")', '"a b c"'],
    ['" a,b ".strip().split(",")', '["a", "b"]'],
    ['sorted(["bb", "a"], key = len), sorted([1, 3, 2], reverse = True)', '(["a", "bb"], [3, 2, 1])'],
    ['max([1, 3, 2]), min(4, 2), max(["a", "bbb"], key = len)', '(3, 2, "bbb")'],
    ['dict(a = 1).get("b", 2), int("12"), str(1.5), type([]), bool("")', '(2, 12, "1.5", "list", False)'],
    ['[i for i, c in enumerate("ab".elems())], zip([1, 2], ["a", "b"])', '([0, 1], [(1, "a"), (2, "b")])'],
    ['(lambda x, *rest, y = 2, **named: (x, rest, y, named))(1, 5, z = 3)', '(1, (5,), 2, {"z": 3})'],
    ['"a" "b" + r"\\n" + \'c\\x41\'', '"ab\\\\ncA"'],
  ])('%s', (expression, expected) => {
    expect(run(`return ${expression}`)).toBe(expected);
  });
});

test('statements, with blocks, comments and lines that go on', () => {
  const body = `
total, names = 0, []   # both at once
for name, size in [("a", 1), ("b", 20), ("c", 3), ("d", 4)]:
    if size > 10: continue
    elif name == "d":
        break
    else:
        total += size
        names.append(
name)   # inside of brackets lines begin anywhere

names += ["z"]
sizes = {}
sizes["x"] = total
return names, sizes, PREFIX`;
  expect(run(body, 'PREFIX = "p"')).toBe('(["a", "c", "z"], {"x": 4}, "p")');
});

test('a call of the daemon is answered before it goes on', () => {
  expect(run('first = ask(1)\nreturn [first, ask(ask(2)) + 1] + [ask(x) for x in (3, 4)]')).toBe('[1, 3, 3, 4]');
});

test('objects have attributes, maps have keys', () => {
  const scriptlet = Scriptlet.compile(
    'def main(request):\n    return request.config["limits.cpu"], request.name, hasattr(request, "x")\n',
    [],
  );
  const request = fromData({ name: 'c1', config: { 'limits.cpu': '2' } }, (path) => path[0] === 'config');
  const result = scriptlet.call('main', new Map<string, Value>([['request', request]])).next();
  expect(result.done === true && quoted(result.value)).toBe('("2", "c1", False)');
});

describe('refused before it runs', () => {
  const compile =
    (source: string): (() => void) =>
    (): void =>
      void Scriptlet.compile(source, ['ask']);
  test.each([
    ['foo', 'line 1: undefined: foo'],
    ['def f():\n    return g()\n', 'line 2: undefined: g'],
    ['def f(:):\n    pass\n', 'line 1: got :, want a name'],
    ['def f():\nreturn 1\n', 'line 2: got return, want an indented block'],
    ['x = (1,\n', 'line 2: got end of file, want a closing bracket'],
    ['while True:\n    pass\n', 'line 1: while is a reserved word'],
    ['for x in [1]:\n    pass\n', 'line 1: for loop not within a function'],
    ['def f():\n        x = 1\n    y = 2\n', 'line 3: unindent does not match any outer indentation level'],
    ['x = "a\n"', 'line 1: unexpected newline in string'],
    ['x = 1 < 2 < 3', 'line 1: comparisons do not associate: use parentheses'],
  ])('%j', (source, message) => {
    expect(failure(compile(source))).toBe(message);
  });

  test('without the function that is asked for, or with other parameters', () => {
    const requiring = (source: string) => (): void => Scriptlet.compile(source, ['ask']).requireFunction('place', ['a', 'b']);
    expect(failure(requiring('x = 1'))).toBe('the function "place" is required but has not been found in the scriptlet');
    expect(failure(requiring('def place(a):\n    pass\n'))).toBe(
      'the required function "place" defines arguments ["a"] (expected ["a" "b"])',
    );
    expect(failure(requiring('place = 1'))).toContain('should define');
    expect(failure(requiring('def place(b, a):\n    pass\n'))).toBe('nothing');
  });
});

describe('fails while it runs', () => {
  test.each([
    ['return [1][4]', 'line 3: index 4 out of range [-1:0]'],
    ['fail("not", "allowed")', 'line 3: fail: not allowed'],
    ['return {}["a"]', 'line 3: key "a" not in dict'],
    ['return 1 + "a"', 'line 3: unknown binary op: int + string'],
    ['return 1 // 0', 'line 3: division by zero'],
    ['x = x + 1', 'line 3: local variable x referenced before assignment'],
    ['return main()', 'line 3: function main called recursively'],
    ['return [0 for a in range(1000) for b in range(1000)]', 'line 3: the scriptlet takes too many steps'],
    ['return "x" * 10000000', 'line 3: excessive repeat'],
    ['return [].foo', 'line 3: list has no .foo field or method'],
  ])('%s', (body, message) => {
    expect(failure(() => run(body))).toBe(message);
  });
});

test.each([
  ['return set([2, 1, 2]), len(set()), 1 in set([1]), bool(set())', '(set([2, 1]), 0, True, False)'],
  ['a, b = set([1, 2]), set([2, 3])\nreturn [sorted(s) for s in (a | b, a & b, a - b, a ^ b)]', '[[1, 2, 3], [2], [1], [1, 3]]'],
  ['return set([1]) < set([1, 2]), set([1, 2]) == set([2, 1]), set([1]).issuperset([1, 2])', '(True, True, False)'],
  ['s = set(["a"])\ns.add("b")\ns.update(["c"], ["d"])\ns.discard("x")\ns.remove("c")\nreturn s.pop(), s', '("a", set(["b", "d"]))'],
])('sets: %s', (body, expected) => {
  expect(run(body)).toBe(expected);
});
