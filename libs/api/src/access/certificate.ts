/** `/1.0/certificates`: the trust store. Fields are in the order of the contract. */

export interface CertificatesPost extends CertificatePut {
  trust_token: string;
  token: boolean;
}

export interface CertificatePut {
  name: string;
  type: string;
  restricted: boolean;
  projects: string[] | null;
  certificate: string;
  description: string;
}

export interface Certificate extends CertificatePut {
  fingerprint: string;
}

export interface CertificateAddToken {
  client_name: string;
  fingerprint: string;
  addresses: string[];
  secret: string;
  expires_at: string;
}
