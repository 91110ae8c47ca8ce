// Original file: proto/claudecluster.proto


export interface CreateServiceRequestInput {
  'service'?: (string);
  'by'?: (string);
}

export interface CreateServiceRequestMessage {
  'service': (string);
  'by': (string);
}
