import { expect, test } from '@jest/globals';
import { cpusOfNodes, type NumaNodes } from './numa-nodes.js';

const NODES: NumaNodes = new Map([
  [0, [0, 1, 4, 5]],
  [1, [2, 3, 6, 7]],
  [2, []],
]);

test('limits.cpu.nodes stands for the CPUs of the nodes', () => {
  expect(cpusOfNodes('', NODES, [])).toBeUndefined();
  expect(cpusOfNodes('1', NODES, [])).toEqual([2, 3, 6, 7]);
  expect(cpusOfNodes('0-1', NODES, [])).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
  expect(cpusOfNodes('balanced', NODES, [[0, 1], [2]])).toEqual([2, 3, 6, 7]);
  expect(() => cpusOfNodes('3', NODES, [])).toThrow('The host has no NUMA node 3. It has 0, 1, 2');
});
