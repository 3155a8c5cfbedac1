// Delivers the datagrams of many media ports to one socket per relay worker. The program runs in the kernel's socket
// lookup, so routing, IPsec and the firewall have already accepted the packet. src/steering.rs mirrors the structs.

#include <linux/bpf.h>
#include <linux/in.h>

#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

#define AF_INET 2

// A pair's share of its socket: 64 packets per 2^27 ns, or about 480 per second.
#define WINDOW_SHIFT 27
#define SHARE 64

// An even port and the next one. IPv4 addresses are mapped to IPv6.
struct pair {
    __be32 address[4];
    __u32 port;
};

struct target {
    // An index into `sockets`. The next socket takes the packets beyond the pair's share.
    __u32 socket;
    __u32 window, packets;
};

// The loader sets the sizes of both maps.
struct {
    __uint(type, BPF_MAP_TYPE_HASH);
    __uint(max_entries, 1);
    __type(key, struct pair);
    __type(value, struct target);
} pairs SEC(".maps");

struct {
    __uint(type, BPF_MAP_TYPE_SOCKMAP);
    __uint(max_entries, 1);
    __type(key, __u32);
    __type(value, __u32);
} sockets SEC(".maps");

SEC("sk_lookup")
int steer(struct bpf_sk_lookup *lookup)
{
    if (lookup->protocol != IPPROTO_UDP)
        return SK_PASS;
    // The verifier allows only constant offsets into the context, so both addresses are read before one is chosen.
    volatile struct bpf_sk_lookup *to = lookup;
    struct pair pair = {{to->local_ip6[0], to->local_ip6[1], to->local_ip6[2], to->local_ip6[3]}, to->local_port & ~1};
    __be32 v4 = to->local_ip4;
    if (lookup->family == AF_INET)
        pair = (struct pair){{0, 0, bpf_htonl(0xffff), v4}, pair.port};
    struct target *target = bpf_map_lookup_elem(&pairs, &pair);
    if (!target)
        return SK_PASS;

    // Cores may race here, which only makes the share inexact.
    __u32 window = bpf_ktime_get_ns() >> WINDOW_SHIFT;
    target->packets = target->window == window ? target->packets + 1 : 1;
    target->window = window;
    __u32 index = target->socket + (target->packets > SHARE);
    struct bpf_sock *socket = bpf_map_lookup_elem(&sockets, &index);
    if (socket) {
        bpf_sk_assign(lookup, socket, 0);
        bpf_sk_release(socket);
    }
    return SK_PASS;
}

char LICENSE[] SEC("license") = "Apache-2.0";
