import { expect, test } from '@jest/globals';
import { type AnswerTo, Serves } from './internal-route.js';
import { sync } from './reply.js';

test('a handler compiles only with the request and the reply of its call', () => {
  class Handlers {
    @Serves('converge')
    right({ kind }: { readonly kind: string }): AnswerTo<'converge'> {
      expect(kind).not.toBe('');
      return sync();
    }

    // @ts-expect-error: the request names a kind and an id
    @Serves('converge')
    wrongRequest({ member }: { readonly member: string }): AnswerTo<'converge'> {
      expect(member).not.toBe('');
      return sync();
    }

    // @ts-expect-error: the reply is a position
    @Serves('position')
    wrongReply() {
      return sync({ term: '1' });
    }
  }
  expect(Reflect.getMetadata('path', Handlers.prototype.right)).toBe('/internal/cluster/converge');
});
