/** The S3 process. It has its listening socket as descriptor 3, and ends when the daemon closes its standard input. */
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import { Calls, type Order, type Request } from './s3-calls.js';
import { S3Requests } from './s3-requests.js';
import { s3Server } from './s3-server.js';
import { ServedBuckets } from './served-buckets.js';
import { BucketLanes } from './bucket-lanes.js';

const LISTENER = 3;
/** The fastest first, as in Incus. */
const CIPHERS = 'TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256';
const LOGGED_LENGTH_MAX = 4000;

const daemon: Calls<Request> = new Calls(process.stdin, process.stdout, (order) => obey(order as Order), Number.POSITIVE_INFINITY);
// A daemon on fake drivers may have no sidecar.
const [sidecar] = process.argv.slice(2);
const bucketLanes = sidecar === undefined ? undefined : new BucketLanes(sidecar, stop);
lanes.router = bucketLanes;
const buckets = new ServedBuckets((request) => daemon.call(request), bucketLanes);

function logError(fields: Record<string, unknown>, message: string): void {
  const short = (text = ''): string => text.slice(0, LOGGED_LENGTH_MAX);
  const { err } = fields;
  const shown = err instanceof Error ? { err: { type: err.name, message: short(err.message), stack: short(err.stack) } } : {};
  daemon.call({ do: 'log', message, fields: { ...fields, ...shown } }).catch(stop);
}

const server = s3Server(new S3Requests(buckets, logError));
server.on('error', (error) => logError({ err: error }, 'the S3 server could not accept a connection'));
let certificate: string | undefined;

function obey(order: Order): Promise<void> | void {
  if (order.do === 'close') return buckets.close(order.id);
  if (order.do === 'pause') return buckets.pause(order.id, order.token);
  if (order.do === 'resume') return buckets.resume(order.token);
  const { tls } = order.setup;
  buckets.replace(order.setup.buckets);
  if (tls.cert !== certificate)
    server.setSecureContext({ ...tls, ca: [], minVersion: 'TLSv1.3', ciphers: CIPHERS, honorCipherOrder: true });
  if (certificate === undefined) server.listen({ fd: LISTENER });
  certificate = tls.cert;
}

/** Unlike `process.exit`, it does not wait for threads that a disk holds up. A kill at any step loses nothing. */
function stop(): void {
  process.kill(process.pid, 'SIGKILL');
}

void daemon.ended.then(stop);
daemon.call({ do: 'ready' }).catch(stop);
