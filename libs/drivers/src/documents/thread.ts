import { parentPort } from 'node:worker_threads';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { Answer, Request } from './protocol.js';
import { type Document, READERS } from './readers.js';

/** The thread that reads long documents. */
parentPort?.on('message', ({ reader, document }: Request) => {
  parentPort?.postMessage(answerTo(READERS[reader] as (document: Document) => unknown, document));
});

function answerTo(read: (document: Document) => unknown, document: Document): Answer {
  try {
    return { value: read(document) };
  } catch (error) {
    return { problem: messageOf(error), kind: error instanceof Fault ? error.kind : undefined };
  }
}
