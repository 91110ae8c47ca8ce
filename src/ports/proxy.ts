/** What the leader tells the proxies of a service's hosts. services/proxy/ carries it out. */
import type { SealedSecret } from './services.ts';

/** The certificate of one domain. */
export interface SealedCertificate {
  domain: string;
  /** The SHA-256 of the leaf, in hex. */
  id: string;
  /** PEM, the leaf first. */
  chain: string;
  /** The private key as PEM, with the name `key`. It is bound to `certificateContext`, so it never opens as a secret. */
  key: SealedSecret;
  /** After the domain has moved: the service to which the key is bound. */
  sealedFor?: string;
}

/** Takes the place of the service's name when a key is encrypted. No service has such a name. */
export const certificateContext = (service: string, domain: string): string => `${service}/certificate/${domain}`;

/** While an ACME order is open, every proxy of the service answers HTTP-01 challenges for its domain. */
export interface Challenge {
  domain: string;
  /** Of the account's key, base64url. */
  thumbprint: string;
}

/** Who may visit a service. Either `password` or `allow` admits, and without both nobody is admitted. */
export interface Access {
  /** The name of a secret with user:password. */
  password?: string;
  /** Addresses, and networks in CIDR notation. */
  allow?: string[];
  /** The path prefixes that stay public. */
  except?: string[];
}

/** What the proxy decides before a request reaches the service. Like its domains, a rollback keeps it. */
export interface Gate {
  /** The service that answers, by path prefix. */
  routes?: Record<string, string>;
  access?: Access;
  /**
   * Protocol 9. Other machines reach only these TCP ports of the service's processes. Absent until a client of 0.10.0 or
   * later has deployed the service, and then only its assigned ports are closed.
   */
  publicPorts?: number[];
}

/** What a host's firewall must know to close the ports of one service. */
export interface PortRule {
  public: number[];
  /** The `port` of its releases. An adopted unit has no user of its own by which the firewall could know it. */
  fixed: number[];
  /** With `quorum`: the hosts that reach every port, as names or addresses. Root takes only addresses. */
  members: string[];
}

/** Everything that one host's proxy must know about a service, except which instance gets its requests. */
export interface Site extends Omit<Gate, 'publicPorts'> {
  /** A leader without it knows neither the gate nor the next four fields, so the host keeps those that it has. */
  v?: 2;
  /** The revision of the secrets that has the password. */
  secrets?: string;
  /** The services that its releases call. */
  uses?: string[];
  /** Without a public name: the domain that its release expects as Host. */
  host?: string;
  /** Protocol 9. The longest of its releases in use. A host that forwards a request may have none of them. */
  requestTimeoutMs?: number;
  /** Changes with the rest, so that a heartbeat can show whether the host is up to date. */
  digest: string;
  /** The first one is the Host of health checks. Without any and without `uses`, the site is removed. */
  domains: string[];
  /** Those of `domains` that answer with a redirect to the first one, which is never among them. */
  redirects?: string[];
  /** The few proxies that get the requests while this host has no healthy instance. */
  forwardTo: { nodeId: string; host: string; port: number }[];
  /** The nodes whose proxies may forward to this one. */
  acceptFrom: string[];
  certificates: SealedCertificate[];
  challenges: Challenge[];
  /** The proxy answers clients with 503 and this plain text. '' selects its own text. */
  maintenance?: { message: string };
  /** A move or a restore has paused the service, so requests wait although no instance is going to start here. */
  hold?: true;
  /** Protocol 9. null opens the ports. A leader of 0.9.0 sends neither, and the host then keeps its rule. */
  portRule?: PortRule | null;
}

/** A node's certificate for the connections between proxies, and the CA that signs only these. Both are PEM. */
export interface PeerCertificate {
  chain: string;
  ca: string;
}

/** Where the proxy of a host listens, as host:port. An empty host is every address, IPv4 and IPv6. */
export interface ProxySettings {
  http: string;
  /** null: another program in front of it has the certificates, so `http` serves instead of redirecting. */
  https: string | null;
  peer: string;
  /** The networks whose X-Forwarded-* headers count, in CIDR notation. */
  trusted: string[];
}

export const defaultProxySettings: ProxySettings = { http: ':80', https: ':443', peer: ':7443', trusted: [] };
