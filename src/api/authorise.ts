/**
 * Enforces the roles in the table of methods (methods.ts), and denies a method that has no row. node-rights.ts restricts
 * nodes further, and service-rights.ts users.
 */
import type { PeerCertificate } from 'node:tls';
import {
  ResponderBuilder,
  ServerInterceptingCall,
  type ServerInterceptingCallInterface,
  type ServerInterceptor,
  ServerListenerBuilder,
  type ServerMethodDefinition,
} from '@grpc/grpc-js';
import { ClusterError } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';
import { toStatus } from './errors.ts';
import { type Identity, identityOfAltName } from './identity.ts';
import { methodRules } from './methods.ts';
import { checkNode, type NodeRights, withGeneration } from './node-rights.ts';
import type { Revoked } from './revoked.ts';

/**
 * Returns the caller's identity if its role may call this method. Throws ClusterError 'denied' otherwise.
 * @param subjectAltName from the authenticated peer certificate; undefined if there is none
 * @param path `/service/Method`
 */
export function authorise(clusterId: string, subjectAltName: string | undefined, path: string): Identity {
  const caller = identityOfAltName(subjectAltName);
  if (caller === null) {
    throw new ClusterError('denied', "the caller's certificate names no role in a cluster", {
      seen: subjectAltName ?? 'no subject alternative name',
      next: "use a certificate issued by this cluster's CA",
    });
  }
  if (caller.clusterId !== clusterId) {
    throw new ClusterError('denied', `a certificate of cluster ${caller.clusterId} is not valid for this cluster`, {
      seen: caller.clusterId,
      wanted: clusterId,
    });
  }
  const rules = methodRules.get(path);
  const allowed = rules?.roles ?? [];
  if (!allowed.includes(caller.role)) {
    throw new ClusterError('denied', `${caller.role} ${caller.name} may not call ${path}`, {
      seen: `role ${caller.role}`,
      wanted: allowed.length === 0 ? 'a method that is served' : `role ${allowed.join(' or ')}`,
      ...(allowed.includes('operator') && {
        next: 'ask an operator for a file with such a role: claudecluster operator create NAME --role ROLE',
      }),
    });
  }
  if (caller.isPageSession && !rules?.page) {
    throw new ClusterError('denied', `a page session may not call ${path}`, {
      seen: `a session of ${caller.role} ${caller.name}`,
      wanted: 'the certificate that opened the session',
      next: 'use the command line with your own configuration; the page can only watch and control updates',
    });
  }
  return caller;
}

/** Authorises every call, so that no message of a denied call reaches a handler. */
export function authorisingInterceptor(
  clusterId: string,
  logger: Pick<Logger, 'warn'>,
  rights: NodeRights,
  revoked: Pick<Revoked, 'refusal'>,
): ServerInterceptor {
  const check = async (peerCertificate: PeerCertificate | undefined, path: string): Promise<void> => {
    const { role, name } = authorise(clusterId, peerCertificate?.subjectaltname, path);
    const refusal = peerCertificate === undefined ? null : revoked.refusal(peerCertificate);
    if (refusal !== null) throw role === 'node' ? withGeneration(refusal, rights) : refusal;
    if (role === 'node') await checkNode(name, path, rights);
  };
  return (method: ServerMethodDefinition<unknown, unknown>, call: ServerInterceptingCallInterface) => {
    // Each query parses the certificate again, so the handlers get this answer.
    const auth = call.getAuthContext();
    const gate = new ServerListenerBuilder()
      .withOnReceiveMetadata((metadata, next) => {
        check(auth.sslPeerCertificate, method.path).then(
          () => next(metadata),
          (error: unknown) => {
            logger.warn({ method: method.path, peer: call.getPeer(), error: String(error) }, 'call denied');
            call.sendStatus(toStatus(error));
          },
        );
      })
      .build();
    const responder = new ResponderBuilder().withStart((next) => next(gate)).build();
    return Object.assign(new ServerInterceptingCall(call, responder), { getAuthContext: () => auth });
  };
}
