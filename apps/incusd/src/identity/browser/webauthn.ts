/** Bundled by itself as `incusd-webauthn.cjs`, so that only a server with passkeys loads the library. It must not create Faults. */
import {
  type AuthenticationResponseJSON,
  generateRegistrationOptions,
  type PublicKeyCredentialCreationOptionsJSON,
  type RegistrationResponseJSON,
  verifyAuthenticationResponse,
  verifyRegistrationResponse,
} from '@simplewebauthn/server';
import { decodeAttestationObject } from '@simplewebauthn/server/helpers';

/** Ed25519, ES256 and RS256. */
const ALGORITHMS = [-8, -7, -257];

/** The ID and the COSE key in base64url, and the signature counter. */
export interface Credential {
  readonly credential: string;
  readonly publicKey: string;
  readonly counter: number;
}

export interface Expected {
  /** The RP ID. */
  readonly host: string;
  readonly origins: readonly string[];
  readonly challenge: string;
}

export interface Registration {
  readonly host: string;
  readonly userName: string;
  readonly challenge: string;
  readonly timeoutMs: number;
  /** Credential IDs that the person has already. */
  readonly known: readonly string[];
}

/** The user handle is random: with a fixed one, a passkey would replace that of another server on the same host. */
export const registrationOptions = (registration: Registration): Promise<PublicKeyCredentialCreationOptionsJSON> =>
  generateRegistrationOptions({
    rpName: 'Incus',
    rpID: registration.host,
    userName: registration.userName,
    userDisplayName: registration.userName,
    challenge: bytesOf(registration.challenge),
    timeout: registration.timeoutMs,
    excludeCredentials: registration.known.map((id) => ({ id })),
    authenticatorSelection: { residentKey: 'required', userVerification: 'required' },
    supportedAlgorithmIDs: ALGORITHMS,
  });

/** @throws Error that says what is wrong with the response */
export async function verifyRegistration(answer: unknown, expected: Expected): Promise<Credential> {
  const response = answer as RegistrationResponseJSON;
  const attestation = decodeAttestationObject(bytesOf(response.response.attestationObject));
  // The library would download the revocation lists that the certificates of an attestation name.
  if (!['none', 'packed'].includes(attestation.get('fmt')) || attestation.get('attStmt').get('x5c') !== undefined)
    throw new Error('Attestation certificates are not accepted');
  const { registrationInfo } = await verifyRegistrationResponse({ response, ...checksOf(expected), supportedAlgorithmIDs: ALGORITHMS });
  if (registrationInfo === undefined) throw new Error('Invalid signature');
  const { id, publicKey, counter } = registrationInfo.credential;
  return { credential: id, publicKey: Buffer.from(publicKey).toString('base64url'), counter };
}

/** @returns The new signature counter. @throws Error that says what is wrong with the response */
export async function verifyAuthentication(answer: unknown, expected: Expected, stored: Credential): Promise<number> {
  const { verified, authenticationInfo } = await verifyAuthenticationResponse({
    response: answer as AuthenticationResponseJSON,
    ...checksOf(expected),
    credential: { id: stored.credential, publicKey: bytesOf(stored.publicKey), counter: stored.counter },
  });
  if (!verified) throw new Error('Invalid signature');
  return authenticationInfo.newCounter;
}

const checksOf = ({ host, origins, challenge }: Expected) => ({
  expectedRPID: host,
  expectedOrigin: [...origins],
  expectedChallenge: challenge,
  requireUserVerification: true,
});

const bytesOf = (base64url: string): Uint8Array<ArrayBuffer> => new Uint8Array(Buffer.from(base64url, 'base64url'));
