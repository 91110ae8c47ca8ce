- name: Drain the host
  ansible.builtin.shell: echo "set server shop/{{ inventory_hostname }} state drain" | socat - /run/haproxy/admin.sock && sleep {{ drain }}
  delegate_to: localhost
  when: drain > 0
- name: Switch the release
  ansible.builtin.file: { src: "{{ target }}", dest: /srv/shop/current, state: link, follow: false }
- name: Restart
  ansible.builtin.systemd: { name: shop, state: restarted }
- name: Wait until it is healthy
  ansible.builtin.uri: { url: "http://127.0.0.1:3000/healthz" }
  register: health
  until: health.status == 200
  # Each attempt itself takes about half a second.
  retries: "{{ ready * 2 // 3 }}"
  delay: 1
- name: Return the host to the load balancer
  ansible.builtin.shell: echo "set server shop/{{ inventory_hostname }} state ready" | socat - /run/haproxy/admin.sock
  delegate_to: localhost
  when: drain > 0
