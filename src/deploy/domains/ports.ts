/** How the parts of the leader that serve domains call each other. Both are created in ../deployments.ts. */
import type { NodeInfo } from '../../ports/membership.ts';
import type { Challenge, PeerCertificate, SealedCertificate } from '../../ports/proxy.ts';
import type { Definition } from '../model/definition.ts';
import type { DeploymentRecord, HostTask } from '../model/record.ts';

/** A domain that needs a certificate: a host of its service serves HTTPS. */
export interface WantedDomain {
  domain: string;
  service: string;
  /** The hosts of the service, offline ones too. */
  hosts: NodeInfo[];
}

/** Brings each host's `Site` up to date. */
export interface Sites extends SiteDelivery {
  /** Begins any work that is due, in the background. It reads nothing while all hosts are up to date. */
  tend(definitions: Definition[], members: NodeInfo[], epoch: number, signal: AbortSignal): void;
  /**
   * Gives the task's host its site before its `web` starts or switches. Returns the reason if the host cannot enforce its
   * `access`. Throws ClusterError if the host did not get it, and 'refused' if no node matches `hosts` any more.
   */
  beforeChange(record: DeploymentRecord, task: HostTask): Promise<string | undefined>;
}

/** What `Certificates` and maintenance need from the sites. */
export interface SiteDelivery {
  /** Sends the service's current site to its online hosts now. Returns those that have it. */
  deliver(service: string, epoch: number): Promise<string[]>;
}

export type CertificateLookup = (
  service: string,
  domain: string,
) => { certificate?: SealedCertificate; challenge?: Challenge };

/** Obtains, stores and renews certificates. The promises reject with ClusterError. */
export interface Certificates {
  /** `wanted` has all domains of the cluster. It begins any work that is due, in the background. */
  tend(wanted: WantedDomain[], members: NodeInfo[], epoch: number, signal: AbortSignal): void;
  /** The stored certificates and open challenges. Many calls share one read of what has changed. */
  read(): Promise<CertificateLookup>;
  /** No host can share this certificate's key any more, so it must be replaced. */
  reportLost(domain: string, id: string): void;
  /** @param publicKey PEM */
  issuePeer(nodeId: string, publicKey: string, epoch: number): Promise<PeerCertificate>;
  /** As in `SiteSummary.peer.ca`, or null if none has been issued. It reads nothing after `read`. */
  peerCa(): string | null;
}
