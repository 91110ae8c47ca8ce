/** What the leader needs to obtain certificates for domains: a CA, the network, and keys. Times are wall-clock ms. */
import { ClusterError } from '../errors.ts';
import type { Compare } from './store.ts';

export interface AcmeAccount {
  directory: string;
  email: string | undefined;
  /** PEM. It replaces the CAs that are trusted for the connection to the directory. */
  caBundle: string | undefined;
  /** The account's private key, PEM. */
  key: string;
}

/** What an order needs next, and the URL for it. A CA may still show a step that it has accepted already. */
export type OrderState =
  | { next: 'answer' | 'finalize' | 'download'; url: string; retryAfterMs?: number | null }
  | { next: 'wait'; retryAfterMs: number | null };

/**
 * The code is 'refused' if the CA has decided against the request, and 'unavailable' if it may still succeed. With
 * 'not-found', the CA lacks something that it has confirmed before: its replica lags, or the order has expired.
 */
export class AcmeError extends ClusterError {
  /** How long the CA wants no further request, or null. */
  readonly retryAfterMs: number | null;
  /** The last part of the type of the CA's problem, such as 'rateLimited', or ''. */
  readonly type: string;

  constructor(
    code: 'refused' | 'unavailable' | 'not-found',
    message: string,
    retryAfterMs: number | null = null,
    type = '',
  ) {
    super(code, message);
    this.retryAfterMs = retryAfterMs;
    this.type = type;
  }
}

/** One account at a CA (RFC 8555), registered on first use. No method sleeps, and all throw AcmeError. */
export interface Acme {
  /** Returns the order's URL. @param replaces the `renewalId` of the certificate that it renews */
  createOrder(domain: string, replaces: string | null): Promise<string>;
  /** Returns the URL of an unfinished order for the domain, if the CA lists one. */
  findOrder(domain: string): Promise<string | null>;
  /** Throws 'refused' with the CA's reason if the order has failed. */
  readOrder(url: string): Promise<OrderState>;
  /** Asks the CA to validate the HTTP-01 challenge. */
  answer(url: string): Promise<void>;
  /** Returns how long the CA expects to need, in ms, or null. */
  finalize(url: string, csr: string): Promise<number | null>;
  /** Returns the chain as PEM. */
  download(url: string): Promise<string>;
  /** When the CA wants a certificate renewed (RFC 9773), or null if it does not offer that. */
  renewalWindow(renewalId: string): Promise<{ startMs: number; endMs: number; retryAfterMs: number | null } | null>;
}

export interface DomainCheck {
  domain: string;
  /** Of the account's key. The proxies answer a token with it. */
  thumbprint: string;
  /** A DNS server's address, with an optional port. Default: those of the host. */
  resolver: string | undefined;
  port: number;
}

export interface CheckProblem {
  text: string;
  /** False if the CA may well succeed, for instance because only the leader cannot reach the domain. */
  isCertain: boolean;
}

export interface CertificateFacts {
  /** The SHA-256 of the leaf, in hex. */
  id: string;
  /** PEM in the form that a site accepts. */
  chain: string;
  issuer: string;
  fromMs: number;
  untilMs: number;
  /** Identifies it to the CA (RFC 9773). Null if it does not name its issuer's key. */
  renewalId: string | null;
}

/** The keys that only voters can read: of the ACME account, the CA for local names, and the CA for proxies. */
export const voterKeyNames = ['account', 'local', 'peer'] as const;
export type VoterKeyName = (typeof voterKeyNames)[number];

export interface VoterKey {
  /** An account's thumbprint, or the first 16 hex digits of the SHA-256 of a CA's `certificate`. */
  id: string;
  /** PEM; '' for an account. */
  certificate: string;
  /** PEM. */
  privateKey: string;
}

export interface Validity {
  fromMs: number;
  untilMs: number;
}

/** Keys and X.509. Everything is PEM. */
export interface Pki {
  createVoterKey(name: VoterKeyName, validity: Validity): Promise<VoterKey>;
  createRequest(domain: string): Promise<{ csr: string; privateKey: string }>;
  signLocal(ca: VoterKey, domain: string, validity: Validity): Promise<{ chain: string; privateKey: string }>;
  /** Throws ClusterError 'refused' for an unusable public key. */
  signPeer(ca: VoterKey, nodeId: string, publicKey: string, validity: Validity): Promise<string>;
  /** Throws ClusterError 'refused' unless the chain is for the domain, and for the key of `csr` if that is given. */
  inspect(chain: string, domain: string, csr?: string): Promise<CertificateFacts>;
}

/** Encrypts for all voters, present and future. Both methods throw ClusterError 'config' on a node without their key. */
export interface Vault {
  /** The result may be stored only while `unchanged` holds. */
  seal(text: string): Promise<{ boxes: string[]; unchanged: Compare[] }>;
  /** Returns null if the text was encrypted for a key that the voters no longer have. */
  open(boxes: string[]): string | null;
}

export interface CertificatePorts {
  /** The directory that is used unless one is set. Null where no public CA may be contacted unasked. */
  defaultDirectory: string | null;
  acme(account: AcmeAccount, signal: AbortSignal): Acme;
  /** Fetches a random token from every address of the domain. Returns what went wrong, or nothing. Never rejects. */
  checkDomain(check: DomainCheck, signal: AbortSignal): Promise<CheckProblem[]>;
  pki: Pki;
  vault: Vault;
}
