import { EventEmitter, once } from 'node:events';
import { PassThrough } from 'node:stream';
import { expect, test } from '@jest/globals';
import type { WebSocket } from 'ws';
import { sendStream } from './socket-stream.js';

test('the client gets the end of a stream that had closed before', async () => {
  const source = new PassThrough();
  await once(source.destroy(), 'close');
  const frames: string[] = [];
  const send = (frame: string, _options: object, done: () => void): void => {
    frames.push(frame);
    done();
  };
  await sendStream(source, Object.assign(new EventEmitter(), { readyState: 1, OPEN: 1, send }) as unknown as WebSocket);
  expect(frames).toEqual(['']);
});
