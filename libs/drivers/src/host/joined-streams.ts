import { Duplex, type Readable, type Writable } from 'node:stream';

/** Node accepts such a pair, but its types name only that of web streams. */
export const joinedStreams = (readable: Readable, writable: Writable): Duplex => Duplex.from({ readable, writable } as never);
