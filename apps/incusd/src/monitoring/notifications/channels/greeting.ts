import { domainToASCII } from 'node:url';

export const isGreetingName = (name: string): boolean => name.length <= 253 && /^[a-z\d][a-z\d-]*(\.[a-z\d][a-z\d-]*)*$/i.test(name);

const isUsable = (name: string): boolean => isGreetingName(name) && !/^localhost(\.|$)|^[\d.]+$/i.test(name);

/** The name for EHLO. Many relays want a fully qualified one, so a short host name gets the domain of the sender. */
export function greetingName(hostName: string, from: string): string {
  const host = isUsable(hostName) ? hostName : 'incus';
  const domain = domainToASCII(from.slice(from.indexOf('@') + 1));
  return host.includes('.') || !isUsable(domain) ? host : `${host}.${domain}`;
}
