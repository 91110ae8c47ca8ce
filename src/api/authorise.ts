/**
 * Which roles may call which methods. A method that is not in the table is denied (P9). node-rights.ts restricts nodes
 * further, and service-rights.ts users.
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
import { type Identity, identityOfAltName, type Role } from './identity.ts';
import { checkNode, type NodeRights, withGeneration } from './node-rights.ts';
import { agentServiceName, clusterServiceName, workerServiceName } from './proto.ts';
import type { Revoked } from './revoked.ts';

/** The roles that see the whole cluster. */
export const clusterReaders: readonly Role[] = ['node', 'operator', 'deployer', 'viewer'];
const deployers: readonly Role[] = ['operator', 'deployer'];
const serviceDeployers: readonly Role[] = [...deployers, 'app-deployer'];
/** The roles of people, who may use the page. */
export const userRoles: readonly Role[] = ['operator', 'deployer', 'viewer'];
const nodes: readonly Role[] = ['node'];

export const methodRoles: ReadonlyMap<string, readonly Role[]> = new Map([
  [`/${agentServiceName}/ExecuteTask`, ['node', 'operator']],
  [`/${agentServiceName}/HealthCheck`, clusterReaders],
  [`/${agentServiceName}/Drain`, nodes],
  [`/${agentServiceName}/ListChanges`, deployers],
  [`/${agentServiceName}/Transfer`, ['node', ...deployers]],
  [`/${agentServiceName}/TransferService`, ['node', ...serviceDeployers]],
  [`/${agentServiceName}/ReportInstance`, nodes],
  [`/${agentServiceName}/CommandInstance`, nodes],
  [`/${agentServiceName}/ReadServiceLog`, serviceDeployers],
  [`/${clusterServiceName}/GetStatus`, clusterReaders],
  [`/${clusterServiceName}/PlanUpdate`, ['node', ...deployers]],
  [`/${clusterServiceName}/StartUpdate`, ['node', ...deployers]],
  [`/${clusterServiceName}/WatchUpdate`, [...clusterReaders, 'app-deployer']],
  [`/${clusterServiceName}/ListUpdates`, clusterReaders],
  [`/${clusterServiceName}/GetUpdate`, [...clusterReaders, 'app-deployer']],
  [`/${clusterServiceName}/ControlUpdate`, serviceDeployers],
  [`/${clusterServiceName}/ListReleases`, clusterReaders],
  [`/${clusterServiceName}/SetQuarantine`, deployers],
  [`/${clusterServiceName}/ApproveNode`, ['operator']],
  [`/${clusterServiceName}/ChangeMembers`, ['operator']],
  [`/${clusterServiceName}/ListNotices`, userRoles],
  [`/${clusterServiceName}/ChangeNotices`, ['operator']],
  [`/${clusterServiceName}/OpenSession`, [...userRoles, 'app-deployer']],
  [`/${clusterServiceName}/CheckCertificate`, userRoles],
  [`/${clusterServiceName}/Tunnel`, serviceDeployers],
  [`/${clusterServiceName}/ListServices`, [...clusterReaders, 'app-deployer']],
  [`/${clusterServiceName}/GetService`, [...clusterReaders, 'app-deployer']],
  [`/${clusterServiceName}/CreateService`, ['operator']],
  [`/${clusterServiceName}/PlanDeployment`, serviceDeployers],
  [`/${clusterServiceName}/StartDeployment`, serviceDeployers],
  [`/${clusterServiceName}/GetStaging`, [...userRoles, 'app-deployer']],
  [`/${clusterServiceName}/ListSecrets`, deployers],
  [`/${clusterServiceName}/ListRecipients`, ['operator']],
  [`/${clusterServiceName}/ListLabels`, userRoles],
  [`/${clusterServiceName}/ChangeLabels`, ['operator']],
  [`/${clusterServiceName}/ListEndpoints`, ['app-deployer']],
  [`/${clusterServiceName}/ListTargets`, serviceDeployers],
  [`/${clusterServiceName}/SurveyHosts`, [...userRoles, 'app-deployer']],
  [`/${workerServiceName}/Attach`, nodes],
  [`/${workerServiceName}/Ask`, nodes],
  ['/grpc.health.v1.Health/Check', clusterReaders],
  ['/grpc.health.v1.Health/Watch', clusterReaders],
  ['/grpc.health.v1.Health/List', clusterReaders],
  ['/grpc.reflection.v1.ServerReflection/ServerReflectionInfo', clusterReaders],
  ['/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo', clusterReaders],
]);

/** A page session is limited to these methods, because a cookie is easier to steal than a file. */
const pageMethods: ReadonlySet<string> = new Set([
  `/${agentServiceName}/HealthCheck`,
  `/${agentServiceName}/ListChanges`,
  ...['GetStatus', 'PlanUpdate', 'WatchUpdate', 'ListUpdates', 'GetUpdate', 'ControlUpdate', 'ListReleases'].map(
    (method) => `/${clusterServiceName}/${method}`,
  ),
  `/${clusterServiceName}/ListNotices`,
  `/${clusterServiceName}/ListServices`,
  `/${clusterServiceName}/GetService`,
]);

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
  const allowed = methodRoles.get(path) ?? [];
  if (!allowed.includes(caller.role)) {
    throw new ClusterError('denied', `${caller.role} ${caller.name} may not call ${path}`, {
      seen: `role ${caller.role}`,
      wanted: allowed.length === 0 ? 'a method that is served' : `role ${allowed.join(' or ')}`,
    });
  }
  if (caller.isPageSession && !pageMethods.has(path)) {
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
