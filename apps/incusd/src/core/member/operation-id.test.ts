import { expect, test } from '@jest/globals';
import { nodeOfOperation, operationId } from './operation-id.js';

test('an id tells its member, and is an ordinary UUID otherwise', () => {
  const id = operationId(0x1f);
  expect(id).toMatch(/^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{8}001f$/);
  expect(nodeOfOperation(id)).toBe(0x1f);
  expect(operationId(1)).not.toBe(operationId(1));
});

test.each(['', 'x', '00000000-0000-0000-0000-00000000000', 'A0000000-0000-0000-0000-000000000001'])('%p is no operation', (text) => {
  expect(nodeOfOperation(text)).toBeUndefined();
});
