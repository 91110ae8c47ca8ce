# A conventional rolling update: one host at a time, with a backup, a health check and a rollback.
- hosts: cluster
  serial: 1
  any_errors_fatal: true
  gather_facts: false
  vars:
    dist: /opt/claudecluster/dist
    metrics: http://127.0.0.1:7424/metrics
  tasks:
    - name: Update this host
      block:
        - name: Back up the current release
          ansible.builtin.command: rsync -a --delete {{ dist }}/ {{ dist }}.bak/
        - name: Copy the new release
          ansible.builtin.command: rsync -az --delete {{ release }}/ root@{{ inventory_hostname }}:{{ dist }}/
          delegate_to: localhost
        - name: Restart
          ansible.builtin.systemd:
            name: claudecluster
            state: restarted
        - name: Wait for its port
          ansible.builtin.wait_for:
            host: "{{ inventory_hostname }}"
            port: 7420
            timeout: "{{ health_seconds }}"
        - name: Wait until it is healthy on the new release
          ansible.builtin.uri: &health
            url: "{{ metrics }}"
            return_content: true
          register: response
          until: response.content is defined and 'claudecluster_node_healthy 1' in response.content and build in response.content
          retries: "{{ health_seconds }}"
          delay: 1
        - name: Check that it stays healthy
          ansible.builtin.uri: *health
          register: later
          failed_when: later.status != 200 or 'claudecluster_node_healthy 1' not in later.content
          loop: "{{ range(soak_seconds | int) | list }}"
          loop_control:
            pause: 1
      rescue:
        - name: Restore the backup
          ansible.builtin.command: rsync -a --delete {{ dist }}.bak/ {{ dist }}/
        - name: Restart on the previous release
          ansible.builtin.systemd:
            name: claudecluster
            state: restarted
        - name: Wait until it is healthy again
          ansible.builtin.uri: *health
          register: response
          until: response.content is defined and 'claudecluster_node_healthy 1' in response.content
          retries: "{{ health_seconds }}"
          delay: 1
        - name: Stop the update
          ansible.builtin.fail:
            msg: "{{ inventory_hostname }} rolled back to the previous release"
