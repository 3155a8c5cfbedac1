# Scrape targets, reloaded automatically. `node` and `site` must match [node] in each node.toml. Delete a node here
# after `tandem cluster remove`, or NodeDown will keep firing. Replace the example addresses with your own.
- targets: ["192.0.2.11:8060"]
  labels: {node: fra-1, site: fra}
- targets: ["198.51.100.11:8060"]
  labels: {node: lon-1, site: lon}
- targets: ["203.0.113.11:8060"]
  labels: {node: ams-1, site: ams}
