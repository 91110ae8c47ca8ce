// Original file: proto/claudecluster.proto

import type * as grpc from '@grpc/grpc-js'
import type { MethodDefinition } from '@grpc/proto-loader'
import type { ApproveRequestInput as _claudecluster_v1_ApproveRequestInput, ApproveRequestMessage as _claudecluster_v1_ApproveRequestMessage } from '../../claudecluster/v1/ApproveRequest.ts';
import type { ControlRequestInput as _claudecluster_v1_ControlRequestInput, ControlRequestMessage as _claudecluster_v1_ControlRequestMessage } from '../../claudecluster/v1/ControlRequest.ts';
import type { CreateServiceRequestInput as _claudecluster_v1_CreateServiceRequestInput, CreateServiceRequestMessage as _claudecluster_v1_CreateServiceRequestMessage } from '../../claudecluster/v1/CreateServiceRequest.ts';
import type { DocumentInput as _claudecluster_v1_DocumentInput, DocumentMessage as _claudecluster_v1_DocumentMessage } from '../../claudecluster/v1/Document.ts';
import type { GetUpdateRequestInput as _claudecluster_v1_GetUpdateRequestInput, GetUpdateRequestMessage as _claudecluster_v1_GetUpdateRequestMessage } from '../../claudecluster/v1/GetUpdateRequest.ts';
import type { ListRequestInput as _claudecluster_v1_ListRequestInput, ListRequestMessage as _claudecluster_v1_ListRequestMessage } from '../../claudecluster/v1/ListRequest.ts';
import type { QuarantineRequestInput as _claudecluster_v1_QuarantineRequestInput, QuarantineRequestMessage as _claudecluster_v1_QuarantineRequestMessage } from '../../claudecluster/v1/QuarantineRequest.ts';
import type { ServiceRequestInput as _claudecluster_v1_ServiceRequestInput, ServiceRequestMessage as _claudecluster_v1_ServiceRequestMessage } from '../../claudecluster/v1/ServiceRequest.ts';
import type { StatusRequestInput as _claudecluster_v1_StatusRequestInput, StatusRequestMessage as _claudecluster_v1_StatusRequestMessage } from '../../claudecluster/v1/StatusRequest.ts';
import type { TunnelChunkInput as _claudecluster_v1_TunnelChunkInput, TunnelChunkMessage as _claudecluster_v1_TunnelChunkMessage } from '../../claudecluster/v1/TunnelChunk.ts';
import type { UpdateEventInput as _claudecluster_v1_UpdateEventInput, UpdateEventMessage as _claudecluster_v1_UpdateEventMessage } from '../../claudecluster/v1/UpdateEvent.ts';
import type { UpdateRequestInput as _claudecluster_v1_UpdateRequestInput, UpdateRequestMessage as _claudecluster_v1_UpdateRequestMessage } from '../../claudecluster/v1/UpdateRequest.ts';
import type { WatchRequestInput as _claudecluster_v1_WatchRequestInput, WatchRequestMessage as _claudecluster_v1_WatchRequestMessage } from '../../claudecluster/v1/WatchRequest.ts';

/**
 * Serves the CLI and the MCP server on every voter. If a call needs the leader, the error names the leader.
 */
export interface ClusterServiceClient extends grpc.Client {
  /**
   * From protocol 4. Names a release to reuse, or the host that builds (BuildRequest and BuildAdmission in
   * src/ports/builds.ts). Only the leader answers.
   */
  AdmitBuild(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  AdmitBuild(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  AdmitBuild(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  AdmitBuild(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * From protocol 4. Names a release to reuse, or the host that builds (BuildRequest and BuildAdmission in
   * src/ports/builds.ts). Only the leader answers.
   */
  admitBuild(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  admitBuild(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  admitBuild(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  admitBuild(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Lets a one-way upgrade continue. The request: {service, updateId, by}.
   */
  ApproveDeployment(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ApproveDeployment(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ApproveDeployment(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ApproveDeployment(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Lets a one-way upgrade continue. The request: {service, updateId, by}.
   */
  approveDeployment(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  approveDeployment(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  approveDeployment(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  approveDeployment(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  ApproveNode(argument: _claudecluster_v1_ApproveRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ApproveNode(argument: _claudecluster_v1_ApproveRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ApproveNode(argument: _claudecluster_v1_ApproveRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ApproveNode(argument: _claudecluster_v1_ApproveRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  approveNode(argument: _claudecluster_v1_ApproveRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  approveNode(argument: _claudecluster_v1_ApproveRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  approveNode(argument: _claudecluster_v1_ApproveRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  approveNode(argument: _claudecluster_v1_ApproveRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Runs the `status` command on all members of a service with `quorum`, and returns what it printed.
   */
  AskMembers(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  AskMembers(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  AskMembers(argument: _claudecluster_v1_ServiceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  AskMembers(argument: _claudecluster_v1_ServiceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Runs the `status` command on all members of a service with `quorum`, and returns what it printed.
   */
  askMembers(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  askMembers(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  askMembers(argument: _claudecluster_v1_ServiceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  askMembers(argument: _claudecluster_v1_ServiceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Changes those settings, or a certificate. The request is in src/deploy/domains/certificates/api.ts.
   */
  ChangeDomains(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeDomains(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeDomains(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeDomains(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Changes those settings, or a certificate. The request is in src/deploy/domains/certificates/api.ts.
   */
  changeDomains(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeDomains(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeDomains(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeDomains(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * The request: {nodeId, changes}. A null value removes a label.
   */
  ChangeLabels(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeLabels(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeLabels(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeLabels(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * The request: {nodeId, changes}. A null value removes a label.
   */
  changeLabels(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeLabels(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeLabels(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeLabels(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Begins or ends the maintenance of a service. The request is in src/deploy/domains/maintenance-api.ts.
   */
  ChangeMaintenance(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeMaintenance(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeMaintenance(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeMaintenance(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Begins or ends the maintenance of a service. The request is in src/deploy/domains/maintenance-api.ts.
   */
  changeMaintenance(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeMaintenance(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeMaintenance(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeMaintenance(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Changes membership: tokens for new nodes, removals. The document: src/cluster/members/client-requests.ts.
   */
  ChangeMembers(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeMembers(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeMembers(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeMembers(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Changes membership: tokens for new nodes, removals. The document: src/cluster/members/client-requests.ts.
   */
  changeMembers(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeMembers(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeMembers(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeMembers(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Configures where notifications are sent: src/cluster/notifications/request.ts.
   */
  ChangeNotices(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeNotices(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeNotices(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeNotices(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Configures where notifications are sent: src/cluster/notifications/request.ts.
   */
  changeNotices(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeNotices(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeNotices(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeNotices(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Runs, pauses or resumes a schedule. The request is in src/deploy/schedules/api.ts.
   */
  ChangeSchedule(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeSchedule(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeSchedule(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ChangeSchedule(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Runs, pauses or resumes a schedule. The request is in src/deploy/schedules/api.ts.
   */
  changeSchedule(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeSchedule(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeSchedule(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  changeSchedule(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Checks that a user's or program's certificate is valid now, for servers that authenticate clients themselves. The documents:
   * src/cluster/members/client-requests.ts.
   */
  CheckCertificate(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  CheckCertificate(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  CheckCertificate(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  CheckCertificate(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Checks that a user's or program's certificate is valid now, for servers that authenticate clients themselves. The documents:
   * src/cluster/members/client-requests.ts.
   */
  checkCertificate(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  checkCertificate(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  checkCertificate(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  checkCertificate(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * pause | resume | abort | revert
   */
  ControlUpdate(argument: _claudecluster_v1_ControlRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ControlUpdate(argument: _claudecluster_v1_ControlRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ControlUpdate(argument: _claudecluster_v1_ControlRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ControlUpdate(argument: _claudecluster_v1_ControlRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * pause | resume | abort | revert
   */
  controlUpdate(argument: _claudecluster_v1_ControlRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  controlUpdate(argument: _claudecluster_v1_ControlRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  controlUpdate(argument: _claudecluster_v1_ControlRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  controlUpdate(argument: _claudecluster_v1_ControlRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  CreateService(argument: _claudecluster_v1_CreateServiceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  CreateService(argument: _claudecluster_v1_CreateServiceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  CreateService(argument: _claudecluster_v1_CreateServiceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  CreateService(argument: _claudecluster_v1_CreateServiceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  createService(argument: _claudecluster_v1_CreateServiceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  createService(argument: _claudecluster_v1_CreateServiceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  createService(argument: _claudecluster_v1_CreateServiceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  createService(argument: _claudecluster_v1_CreateServiceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * From protocol 4. The leader fetches and checks the release of a build. The request: {service, id, nodeId}.
   */
  FinishBuild(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  FinishBuild(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  FinishBuild(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  FinishBuild(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * From protocol 4. The leader fetches and checks the release of a build. The request: {service, id, nodeId}.
   */
  finishBuild(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  finishBuild(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  finishBuild(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  finishBuild(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  GetService(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  GetService(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  GetService(argument: _claudecluster_v1_ServiceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  GetService(argument: _claudecluster_v1_ServiceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getService(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getService(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getService(argument: _claudecluster_v1_ServiceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getService(argument: _claudecluster_v1_ServiceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * How far the hosts of the service's running deployment are with staging. Only the leader answers.
   */
  GetStaging(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  GetStaging(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  GetStaging(argument: _claudecluster_v1_ServiceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  GetStaging(argument: _claudecluster_v1_ServiceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * How far the hosts of the service's running deployment are with staging. Only the leader answers.
   */
  getStaging(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getStaging(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getStaging(argument: _claudecluster_v1_ServiceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getStaging(argument: _claudecluster_v1_ServiceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  GetStatus(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  GetStatus(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  GetStatus(argument: _claudecluster_v1_StatusRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  GetStatus(argument: _claudecluster_v1_StatusRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getStatus(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getStatus(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getStatus(argument: _claudecluster_v1_StatusRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getStatus(argument: _claudecluster_v1_StatusRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * From protocol 4. Adds up the hosts' figures of one service, or of all with '' (TrafficView in src/ports/traffic.ts).
   */
  GetTraffic(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  GetTraffic(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  GetTraffic(argument: _claudecluster_v1_ServiceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  GetTraffic(argument: _claudecluster_v1_ServiceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * From protocol 4. Adds up the hosts' figures of one service, or of all with '' (TrafficView in src/ports/traffic.ts).
   */
  getTraffic(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getTraffic(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getTraffic(argument: _claudecluster_v1_ServiceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getTraffic(argument: _claudecluster_v1_ServiceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  GetUpdate(argument: _claudecluster_v1_GetUpdateRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  GetUpdate(argument: _claudecluster_v1_GetUpdateRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  GetUpdate(argument: _claudecluster_v1_GetUpdateRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  GetUpdate(argument: _claudecluster_v1_GetUpdateRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getUpdate(argument: _claudecluster_v1_GetUpdateRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getUpdate(argument: _claudecluster_v1_GetUpdateRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getUpdate(argument: _claudecluster_v1_GetUpdateRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  getUpdate(argument: _claudecluster_v1_GetUpdateRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Lists the domains of services, with their certificates and the settings for ACME.
   */
  ListDomains(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListDomains(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListDomains(argument: _claudecluster_v1_StatusRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListDomains(argument: _claudecluster_v1_StatusRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Lists the domains of services, with their certificates and the settings for ACME.
   */
  listDomains(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listDomains(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listDomains(argument: _claudecluster_v1_StatusRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listDomains(argument: _claudecluster_v1_StatusRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Names the leader, the voters and the hosts of the caller's services (src/cluster/control/endpoints.ts). It replaces GetStatus
   * for the role app-deployer.
   */
  ListEndpoints(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListEndpoints(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListEndpoints(argument: _claudecluster_v1_StatusRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListEndpoints(argument: _claudecluster_v1_StatusRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Names the leader, the voters and the hosts of the caller's services (src/cluster/control/endpoints.ts). It replaces GetStatus
   * for the role app-deployer.
   */
  listEndpoints(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listEndpoints(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listEndpoints(argument: _claudecluster_v1_StatusRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listEndpoints(argument: _claudecluster_v1_StatusRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  ListLabels(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListLabels(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListLabels(argument: _claudecluster_v1_StatusRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListLabels(argument: _claudecluster_v1_StatusRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listLabels(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listLabels(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listLabels(argument: _claudecluster_v1_StatusRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listLabels(argument: _claudecluster_v1_StatusRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Lists notifications, newest first.
   */
  ListNotices(argument: _claudecluster_v1_ListRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListNotices(argument: _claudecluster_v1_ListRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListNotices(argument: _claudecluster_v1_ListRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListNotices(argument: _claudecluster_v1_ListRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Lists notifications, newest first.
   */
  listNotices(argument: _claudecluster_v1_ListRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listNotices(argument: _claudecluster_v1_ListRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listNotices(argument: _claudecluster_v1_ListRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listNotices(argument: _claudecluster_v1_ListRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Lists the public keys of the hosts that a client encrypts a secret for. The request: {service, hosts?}.
   */
  ListRecipients(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListRecipients(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListRecipients(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListRecipients(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Lists the public keys of the hosts that a client encrypts a secret for. The request: {service, hosts?}.
   */
  listRecipients(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listRecipients(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listRecipients(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listRecipients(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  ListReleases(argument: _claudecluster_v1_ListRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListReleases(argument: _claudecluster_v1_ListRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListReleases(argument: _claudecluster_v1_ListRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListReleases(argument: _claudecluster_v1_ListRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listReleases(argument: _claudecluster_v1_ListRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listReleases(argument: _claudecluster_v1_ListRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listReleases(argument: _claudecluster_v1_ListRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listReleases(argument: _claudecluster_v1_ListRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Lists the schedules of a service, with their recent runs.
   */
  ListSchedules(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListSchedules(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListSchedules(argument: _claudecluster_v1_ServiceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListSchedules(argument: _claudecluster_v1_ServiceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Lists the schedules of a service, with their recent runs.
   */
  listSchedules(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listSchedules(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listSchedules(argument: _claudecluster_v1_ServiceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listSchedules(argument: _claudecluster_v1_ServiceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Lists the names of a service's secrets. No call returns their values.
   */
  ListSecrets(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListSecrets(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListSecrets(argument: _claudecluster_v1_ServiceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListSecrets(argument: _claudecluster_v1_ServiceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Lists the names of a service's secrets. No call returns their values.
   */
  listSecrets(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listSecrets(argument: _claudecluster_v1_ServiceRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listSecrets(argument: _claudecluster_v1_ServiceRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listSecrets(argument: _claudecluster_v1_ServiceRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Services, from protocol 3. The documents: src/deploy/service-api.ts. WatchUpdate, GetUpdate and
   * ControlUpdate also accept the id of a deployment.
   */
  ListServices(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListServices(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListServices(argument: _claudecluster_v1_StatusRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListServices(argument: _claudecluster_v1_StatusRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Services, from protocol 3. The documents: src/deploy/service-api.ts. WatchUpdate, GetUpdate and
   * ControlUpdate also accept the id of a deployment.
   */
  listServices(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listServices(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listServices(argument: _claudecluster_v1_StatusRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listServices(argument: _claudecluster_v1_StatusRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * From protocol 4. Lists what a client must know about each node before it packs a release (src/cluster/control/targets.ts).
   */
  ListTargets(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListTargets(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListTargets(argument: _claudecluster_v1_StatusRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListTargets(argument: _claudecluster_v1_StatusRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * From protocol 4. Lists what a client must know about each node before it packs a release (src/cluster/control/targets.ts).
   */
  listTargets(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listTargets(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listTargets(argument: _claudecluster_v1_StatusRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listTargets(argument: _claudecluster_v1_StatusRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  ListUpdates(argument: _claudecluster_v1_ListRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListUpdates(argument: _claudecluster_v1_ListRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListUpdates(argument: _claudecluster_v1_ListRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  ListUpdates(argument: _claudecluster_v1_ListRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listUpdates(argument: _claudecluster_v1_ListRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listUpdates(argument: _claudecluster_v1_ListRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listUpdates(argument: _claudecluster_v1_ListRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  listUpdates(argument: _claudecluster_v1_ListRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Issues an eight-hour certificate for the caller's key, which a voter's page uses on the caller's behalf. The documents:
   * src/cluster/members/client-requests.ts.
   */
  OpenSession(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  OpenSession(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  OpenSession(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  OpenSession(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Issues an eight-hour certificate for the caller's key, which a voter's page uses on the caller's behalf. The documents:
   * src/cluster/members/client-requests.ts.
   */
  openSession(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  openSession(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  openSession(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  openSession(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Preflight only: the plan, with its refusals.
   */
  PlanDeployment(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  PlanDeployment(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  PlanDeployment(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  PlanDeployment(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Preflight only: the plan, with its refusals.
   */
  planDeployment(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  planDeployment(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  planDeployment(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  planDeployment(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Preflight only: the plan, or the refusals.
   */
  PlanUpdate(argument: _claudecluster_v1_UpdateRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  PlanUpdate(argument: _claudecluster_v1_UpdateRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  PlanUpdate(argument: _claudecluster_v1_UpdateRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  PlanUpdate(argument: _claudecluster_v1_UpdateRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Preflight only: the plan, or the refusals.
   */
  planUpdate(argument: _claudecluster_v1_UpdateRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  planUpdate(argument: _claudecluster_v1_UpdateRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  planUpdate(argument: _claudecluster_v1_UpdateRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  planUpdate(argument: _claudecluster_v1_UpdateRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  SetQuarantine(argument: _claudecluster_v1_QuarantineRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  SetQuarantine(argument: _claudecluster_v1_QuarantineRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  SetQuarantine(argument: _claudecluster_v1_QuarantineRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  SetQuarantine(argument: _claudecluster_v1_QuarantineRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  setQuarantine(argument: _claudecluster_v1_QuarantineRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  setQuarantine(argument: _claudecluster_v1_QuarantineRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  setQuarantine(argument: _claudecluster_v1_QuarantineRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  setQuarantine(argument: _claudecluster_v1_QuarantineRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Records the deployment and returns its first record; the leader then runs it in the background.
   */
  StartDeployment(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  StartDeployment(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  StartDeployment(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  StartDeployment(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Records the deployment and returns its first record; the leader then runs it in the background.
   */
  startDeployment(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  startDeployment(argument: _claudecluster_v1_DocumentInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  startDeployment(argument: _claudecluster_v1_DocumentInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  startDeployment(argument: _claudecluster_v1_DocumentInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Records the update and returns its first record; the leader then runs it in the background.
   */
  StartUpdate(argument: _claudecluster_v1_UpdateRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  StartUpdate(argument: _claudecluster_v1_UpdateRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  StartUpdate(argument: _claudecluster_v1_UpdateRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  StartUpdate(argument: _claudecluster_v1_UpdateRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * Records the update and returns its first record; the leader then runs it in the background.
   */
  startUpdate(argument: _claudecluster_v1_UpdateRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  startUpdate(argument: _claudecluster_v1_UpdateRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  startUpdate(argument: _claudecluster_v1_UpdateRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  startUpdate(argument: _claudecluster_v1_UpdateRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * From protocol 4. Asks the hosts which services they run, and needs no quorum (src/deploy/survey.ts).
   */
  SurveyHosts(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  SurveyHosts(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  SurveyHosts(argument: _claudecluster_v1_StatusRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  SurveyHosts(argument: _claudecluster_v1_StatusRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  /**
   * From protocol 4. Asks the hosts which services they run, and needs no quorum (src/deploy/survey.ts).
   */
  surveyHosts(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  surveyHosts(argument: _claudecluster_v1_StatusRequestInput, metadata: grpc.Metadata, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  surveyHosts(argument: _claudecluster_v1_StatusRequestInput, options: grpc.CallOptions, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  surveyHosts(argument: _claudecluster_v1_StatusRequestInput, callback: grpc.requestCallback<_claudecluster_v1_DocumentMessage>): grpc.ClientUnaryCall;
  
  /**
   * Relays bytes to and from the gRPC address of a node that the client cannot reach.
   * TLS is end-to-end, so that node sees the client's own certificate. Served by voters.
   */
  Tunnel(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_TunnelChunkInput, _claudecluster_v1_TunnelChunkMessage>;
  Tunnel(options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_TunnelChunkInput, _claudecluster_v1_TunnelChunkMessage>;
  /**
   * Relays bytes to and from the gRPC address of a node that the client cannot reach.
   * TLS is end-to-end, so that node sees the client's own certificate. Served by voters.
   */
  tunnel(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_TunnelChunkInput, _claudecluster_v1_TunnelChunkMessage>;
  tunnel(options?: grpc.CallOptions): grpc.ClientDuplexStream<_claudecluster_v1_TunnelChunkInput, _claudecluster_v1_TunnelChunkMessage>;
  
  /**
   * Every event of an update after `after_event`, then the following ones until it ended.
   */
  WatchUpdate(argument: _claudecluster_v1_WatchRequestInput, metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientReadableStream<_claudecluster_v1_UpdateEventMessage>;
  WatchUpdate(argument: _claudecluster_v1_WatchRequestInput, options?: grpc.CallOptions): grpc.ClientReadableStream<_claudecluster_v1_UpdateEventMessage>;
  /**
   * Every event of an update after `after_event`, then the following ones until it ended.
   */
  watchUpdate(argument: _claudecluster_v1_WatchRequestInput, metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientReadableStream<_claudecluster_v1_UpdateEventMessage>;
  watchUpdate(argument: _claudecluster_v1_WatchRequestInput, options?: grpc.CallOptions): grpc.ClientReadableStream<_claudecluster_v1_UpdateEventMessage>;
  
}

/**
 * Serves the CLI and the MCP server on every voter. If a call needs the leader, the error names the leader.
 */
export interface ClusterServiceHandlers extends grpc.UntypedServiceImplementation {
  /**
   * From protocol 4. Names a release to reuse, or the host that builds (BuildRequest and BuildAdmission in
   * src/ports/builds.ts). Only the leader answers.
   */
  AdmitBuild: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Lets a one-way upgrade continue. The request: {service, updateId, by}.
   */
  ApproveDeployment: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  ApproveNode: grpc.handleUnaryCall<_claudecluster_v1_ApproveRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Runs the `status` command on all members of a service with `quorum`, and returns what it printed.
   */
  AskMembers: grpc.handleUnaryCall<_claudecluster_v1_ServiceRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Changes those settings, or a certificate. The request is in src/deploy/domains/certificates/api.ts.
   */
  ChangeDomains: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * The request: {nodeId, changes}. A null value removes a label.
   */
  ChangeLabels: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Begins or ends the maintenance of a service. The request is in src/deploy/domains/maintenance-api.ts.
   */
  ChangeMaintenance: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Changes membership: tokens for new nodes, removals. The document: src/cluster/members/client-requests.ts.
   */
  ChangeMembers: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Configures where notifications are sent: src/cluster/notifications/request.ts.
   */
  ChangeNotices: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Runs, pauses or resumes a schedule. The request is in src/deploy/schedules/api.ts.
   */
  ChangeSchedule: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Checks that a user's or program's certificate is valid now, for servers that authenticate clients themselves. The documents:
   * src/cluster/members/client-requests.ts.
   */
  CheckCertificate: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * pause | resume | abort | revert
   */
  ControlUpdate: grpc.handleUnaryCall<_claudecluster_v1_ControlRequestMessage, _claudecluster_v1_DocumentInput>;
  
  CreateService: grpc.handleUnaryCall<_claudecluster_v1_CreateServiceRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * From protocol 4. The leader fetches and checks the release of a build. The request: {service, id, nodeId}.
   */
  FinishBuild: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  GetService: grpc.handleUnaryCall<_claudecluster_v1_ServiceRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * How far the hosts of the service's running deployment are with staging. Only the leader answers.
   */
  GetStaging: grpc.handleUnaryCall<_claudecluster_v1_ServiceRequestMessage, _claudecluster_v1_DocumentInput>;
  
  GetStatus: grpc.handleUnaryCall<_claudecluster_v1_StatusRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * From protocol 4. Adds up the hosts' figures of one service, or of all with '' (TrafficView in src/ports/traffic.ts).
   */
  GetTraffic: grpc.handleUnaryCall<_claudecluster_v1_ServiceRequestMessage, _claudecluster_v1_DocumentInput>;
  
  GetUpdate: grpc.handleUnaryCall<_claudecluster_v1_GetUpdateRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Lists the domains of services, with their certificates and the settings for ACME.
   */
  ListDomains: grpc.handleUnaryCall<_claudecluster_v1_StatusRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Names the leader, the voters and the hosts of the caller's services (src/cluster/control/endpoints.ts). It replaces GetStatus
   * for the role app-deployer.
   */
  ListEndpoints: grpc.handleUnaryCall<_claudecluster_v1_StatusRequestMessage, _claudecluster_v1_DocumentInput>;
  
  ListLabels: grpc.handleUnaryCall<_claudecluster_v1_StatusRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Lists notifications, newest first.
   */
  ListNotices: grpc.handleUnaryCall<_claudecluster_v1_ListRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Lists the public keys of the hosts that a client encrypts a secret for. The request: {service, hosts?}.
   */
  ListRecipients: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  ListReleases: grpc.handleUnaryCall<_claudecluster_v1_ListRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Lists the schedules of a service, with their recent runs.
   */
  ListSchedules: grpc.handleUnaryCall<_claudecluster_v1_ServiceRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Lists the names of a service's secrets. No call returns their values.
   */
  ListSecrets: grpc.handleUnaryCall<_claudecluster_v1_ServiceRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Services, from protocol 3. The documents: src/deploy/service-api.ts. WatchUpdate, GetUpdate and
   * ControlUpdate also accept the id of a deployment.
   */
  ListServices: grpc.handleUnaryCall<_claudecluster_v1_StatusRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * From protocol 4. Lists what a client must know about each node before it packs a release (src/cluster/control/targets.ts).
   */
  ListTargets: grpc.handleUnaryCall<_claudecluster_v1_StatusRequestMessage, _claudecluster_v1_DocumentInput>;
  
  ListUpdates: grpc.handleUnaryCall<_claudecluster_v1_ListRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Issues an eight-hour certificate for the caller's key, which a voter's page uses on the caller's behalf. The documents:
   * src/cluster/members/client-requests.ts.
   */
  OpenSession: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Preflight only: the plan, with its refusals.
   */
  PlanDeployment: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Preflight only: the plan, or the refusals.
   */
  PlanUpdate: grpc.handleUnaryCall<_claudecluster_v1_UpdateRequestMessage, _claudecluster_v1_DocumentInput>;
  
  SetQuarantine: grpc.handleUnaryCall<_claudecluster_v1_QuarantineRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Records the deployment and returns its first record; the leader then runs it in the background.
   */
  StartDeployment: grpc.handleUnaryCall<_claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Records the update and returns its first record; the leader then runs it in the background.
   */
  StartUpdate: grpc.handleUnaryCall<_claudecluster_v1_UpdateRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * From protocol 4. Asks the hosts which services they run, and needs no quorum (src/deploy/survey.ts).
   */
  SurveyHosts: grpc.handleUnaryCall<_claudecluster_v1_StatusRequestMessage, _claudecluster_v1_DocumentInput>;
  
  /**
   * Relays bytes to and from the gRPC address of a node that the client cannot reach.
   * TLS is end-to-end, so that node sees the client's own certificate. Served by voters.
   */
  Tunnel: grpc.handleBidiStreamingCall<_claudecluster_v1_TunnelChunkMessage, _claudecluster_v1_TunnelChunkInput>;
  
  /**
   * Every event of an update after `after_event`, then the following ones until it ended.
   */
  WatchUpdate: grpc.handleServerStreamingCall<_claudecluster_v1_WatchRequestMessage, _claudecluster_v1_UpdateEventInput>;
  
}

export interface ClusterServiceDefinition extends grpc.ServiceDefinition {
  AdmitBuild: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  ApproveDeployment: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  ApproveNode: MethodDefinition<_claudecluster_v1_ApproveRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_ApproveRequestMessage, _claudecluster_v1_DocumentMessage>
  AskMembers: MethodDefinition<_claudecluster_v1_ServiceRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_ServiceRequestMessage, _claudecluster_v1_DocumentMessage>
  ChangeDomains: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  ChangeLabels: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  ChangeMaintenance: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  ChangeMembers: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  ChangeNotices: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  ChangeSchedule: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  CheckCertificate: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  ControlUpdate: MethodDefinition<_claudecluster_v1_ControlRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_ControlRequestMessage, _claudecluster_v1_DocumentMessage>
  CreateService: MethodDefinition<_claudecluster_v1_CreateServiceRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_CreateServiceRequestMessage, _claudecluster_v1_DocumentMessage>
  FinishBuild: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  GetService: MethodDefinition<_claudecluster_v1_ServiceRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_ServiceRequestMessage, _claudecluster_v1_DocumentMessage>
  GetStaging: MethodDefinition<_claudecluster_v1_ServiceRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_ServiceRequestMessage, _claudecluster_v1_DocumentMessage>
  GetStatus: MethodDefinition<_claudecluster_v1_StatusRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_StatusRequestMessage, _claudecluster_v1_DocumentMessage>
  GetTraffic: MethodDefinition<_claudecluster_v1_ServiceRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_ServiceRequestMessage, _claudecluster_v1_DocumentMessage>
  GetUpdate: MethodDefinition<_claudecluster_v1_GetUpdateRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_GetUpdateRequestMessage, _claudecluster_v1_DocumentMessage>
  ListDomains: MethodDefinition<_claudecluster_v1_StatusRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_StatusRequestMessage, _claudecluster_v1_DocumentMessage>
  ListEndpoints: MethodDefinition<_claudecluster_v1_StatusRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_StatusRequestMessage, _claudecluster_v1_DocumentMessage>
  ListLabels: MethodDefinition<_claudecluster_v1_StatusRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_StatusRequestMessage, _claudecluster_v1_DocumentMessage>
  ListNotices: MethodDefinition<_claudecluster_v1_ListRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_ListRequestMessage, _claudecluster_v1_DocumentMessage>
  ListRecipients: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  ListReleases: MethodDefinition<_claudecluster_v1_ListRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_ListRequestMessage, _claudecluster_v1_DocumentMessage>
  ListSchedules: MethodDefinition<_claudecluster_v1_ServiceRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_ServiceRequestMessage, _claudecluster_v1_DocumentMessage>
  ListSecrets: MethodDefinition<_claudecluster_v1_ServiceRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_ServiceRequestMessage, _claudecluster_v1_DocumentMessage>
  ListServices: MethodDefinition<_claudecluster_v1_StatusRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_StatusRequestMessage, _claudecluster_v1_DocumentMessage>
  ListTargets: MethodDefinition<_claudecluster_v1_StatusRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_StatusRequestMessage, _claudecluster_v1_DocumentMessage>
  ListUpdates: MethodDefinition<_claudecluster_v1_ListRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_ListRequestMessage, _claudecluster_v1_DocumentMessage>
  OpenSession: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  PlanDeployment: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  PlanUpdate: MethodDefinition<_claudecluster_v1_UpdateRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_UpdateRequestMessage, _claudecluster_v1_DocumentMessage>
  SetQuarantine: MethodDefinition<_claudecluster_v1_QuarantineRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_QuarantineRequestMessage, _claudecluster_v1_DocumentMessage>
  StartDeployment: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  StartUpdate: MethodDefinition<_claudecluster_v1_UpdateRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_UpdateRequestMessage, _claudecluster_v1_DocumentMessage>
  SurveyHosts: MethodDefinition<_claudecluster_v1_StatusRequestInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_StatusRequestMessage, _claudecluster_v1_DocumentMessage>
  Tunnel: MethodDefinition<_claudecluster_v1_TunnelChunkInput, _claudecluster_v1_TunnelChunkInput, _claudecluster_v1_TunnelChunkMessage, _claudecluster_v1_TunnelChunkMessage>
  WatchUpdate: MethodDefinition<_claudecluster_v1_WatchRequestInput, _claudecluster_v1_UpdateEventInput, _claudecluster_v1_WatchRequestMessage, _claudecluster_v1_UpdateEventMessage>
}
