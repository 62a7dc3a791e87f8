/** The only file that loads nodemailer. `email.ts` loads it for the first e-mail. */
import { createTransport } from 'nodemailer';

const PATIENCE_MS = 10_000;

export interface SmtpServer {
  readonly host: string;
  readonly port: number;
  readonly tls: string;
  /** Of this host, for the greeting. */
  readonly name: string;
  /** PEM of the CAs that replace those of the system. */
  readonly authority: string | undefined;
  readonly login: { readonly user: string; readonly pass: string } | undefined;
}

export interface Mail {
  readonly from: string;
  readonly to: readonly string[];
  readonly subject: string;
  readonly text: string;
}

/** @returns The recipients that the server has refused, while it has accepted others. */
export async function sendMail({ host, port, tls, name, authority, login }: SmtpServer, mail: Mail): Promise<string[]> {
  const transport = createTransport({
    ...{ host, port, name, secure: tls === 'implicit', requireTLS: tls === 'starttls', ignoreTLS: tls === 'none' },
    ...{ dnsTimeout: PATIENCE_MS, connectionTimeout: PATIENCE_MS, greetingTimeout: PATIENCE_MS, socketTimeout: 3 * PATIENCE_MS },
    ...{ disableFileAccess: true, disableUrlAccess: true },
    ...(authority === undefined ? {} : { tls: { ca: authority } }),
    ...(login === undefined ? {} : { auth: login, forceAuth: true }),
  });
  try {
    // The header keeps out-of-office replies away.
    const { rejected } = await transport.sendMail({ ...mail, to: [...mail.to], headers: { 'Auto-Submitted': 'auto-generated' } });
    return rejected.map(String);
  } finally {
    transport.close();
  }
}
