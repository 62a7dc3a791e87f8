/** A token without what files, mail and terminals add: white space, line breaks and a byte-order mark, also an undecodable one. */
export const bareToken = (text: string): string => text.replace(/[\s\ufffd]/g, '');

/** A token as Base64 of its JSON. It needs no `Buffer`, which browsers lack. */
export const encodeToken = (token: object): string => btoa(String.fromCharCode(...new TextEncoder().encode(JSON.stringify(token))));
