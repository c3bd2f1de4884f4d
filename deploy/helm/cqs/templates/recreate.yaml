{{- /*
Has Helm recreate the StatefulSet of one server in a rollback, and in an upgrade while its pod is not ready.

With OrderedReady, Kubernetes never updates a pod that is not ready. The policy is immutable, so Parallel would forbid
both the upgrade from 0.5 and the way back. This hook has the StatefulSet's name: Helm deletes the StatefulSet to make
room for it, deletes the hook, and then creates what the release lacks. The claim stays. The new pod has the old one's
name, so it can't start before that has ended.

Tools that only render the chart could take the hook for the StatefulSet, so they don't get it.
*/}}
{{- if and (eq .Values.setup "embedded") (not (.Values.embedded).podManagementPolicy) (include "cqs.canLookUp" .) }}
{{- $name := include "cqs.name" . }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $isDown := and $installed (not ($installed.status).readyReplicas) }}
{{- /* With this policy, which the chart never sets, the claim would go with the StatefulSet. */}}
{{- if ne (dig "spec" "persistentVolumeClaimRetentionPolicy" "whenDeleted" "" $installed) "Delete" }}
{{- $hook := include (print .Template.BasePath "/servers.yaml") . | fromYaml }}
{{- $annotations := dict "helm.sh/hook" (ternary "pre-rollback" "pre-rollback,pre-upgrade" (not $isDown)) }}
{{- $_ := set $annotations "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded,hook-failed" }}
{{- /* Last, so that another hook's failure leaves the server alone. */}}
{{- $_ := set $annotations "helm.sh/hook-weight" "1000000" }}
{{- $_ := merge $hook.metadata (dict "namespace" .Release.Namespace "annotations" $annotations) }}
{{- $_ := set $hook.spec "replicas" 0 }}
{{- toYaml $hook }}
{{- end }}
{{- end }}
