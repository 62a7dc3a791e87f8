import type { TLSSocket } from 'node:tls';

/** @returns The certificate in DER; undefined when the client showed none. */
export const peerCertificate = (socket: TLSSocket): Buffer | undefined =>
  (socket.getPeerCertificate(false) as { raw?: Buffer } | null)?.raw;
