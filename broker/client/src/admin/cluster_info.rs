//! Cluster-wide information and feature levels: Metadata, ApiVersions and UpdateFeatures.

use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, ApiVersionsResponse, DescribeClusterRequest, UpdateFeaturesRequest,
};

use crate::cluster::{Cluster, Effect, Node};
use crate::connection::{Connection, api_name, api_versions_request};
use crate::error::{ClientError, check_error_code};
use crate::str_bytes;

/// A cluster's brokers, features and API versions.
#[derive(Debug, Clone)]
pub struct ClusterInfo {
    pub id: Option<String>,
    /// The controller, or a broker that forwards requests to it.
    pub controller: Option<i32>,
    /// The brokers, sorted by id.
    pub nodes: Vec<Node>,
    /// The finalized feature levels.
    pub features: Vec<Feature>,
    /// The maximum feature levels that the bootstrap broker supports.
    pub supported: Vec<Feature>,
    /// The API versions that the bootstrap broker supports.
    pub apis: Vec<ApiRange>,
}

/// A cluster feature and its level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Feature {
    pub name: String,
    pub level: i16,
}

/// The supported version range of an API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiRange {
    pub key: i16,
    /// The API's name, if this client knows the key.
    pub name: String,
    pub min: i16,
    pub max: i16,
}

impl Cluster {
    /// Upgrades features to these levels atomically. `dry_run` only validates the upgrade.
    pub async fn raise_features(&self, features: &[Feature], dry_run: bool) -> Result<(), ClientError> {
        let update = |feature: &Feature| {
            FeatureUpdateKey::default()
                .with_feature(str_bytes(&feature.name))
                .with_max_version_level(feature.level)
        };
        let request = UpdateFeaturesRequest::default()
            .with_timeout_ms(self.timeout_ms())
            .with_validate_only(dry_run)
            .with_feature_updates(features.iter().map(update).collect());
        self.retry(Effect::None, async || {
            let response = self.controller().await?.call(&request).await?;
            check_error_code(response.error_code, &response.error_message, "the cluster's features")?;
            response.results.iter().try_for_each(|result| {
                check_error_code(
                    result.error_code,
                    &result.error_message,
                    format_args!("feature {}", &*result.feature),
                )
            })
        })
        .await
    }

    pub async fn describe(&self) -> Result<ClusterInfo, ClientError> {
        let metadata = self
            .retry(Effect::None, async || self.metadata(Some(&[]), false).await)
            .await?;
        let connection = self.any().await?;
        let mut id = metadata.cluster_id.as_ref().map(|id| id.to_string());
        let mut controller = Some(metadata.controller_id.0).filter(|id| *id >= 0);
        if connection.serves(ApiKey::DescribeCluster).is_some() {
            let response = connection.call(&DescribeClusterRequest::default()).await?;
            check_error_code(response.error_code, &response.error_message, "the cluster")?;
            id = Some(response.cluster_id.to_string());
            // Metadata reports an arbitrary broker while there is no controller.
            controller = Some(response.controller_id.0).filter(|id| *id >= 0);
        }
        let response = api_versions(&connection).await?;
        let feature = response.finalized_features.iter().map(|feature| Feature {
            name: feature.name.to_string(),
            level: feature.max_version_level,
        });
        let supported = response.supported_features.iter().map(|feature| Feature {
            name: feature.name.to_string(),
            level: feature.max_version,
        });
        let apis = response.api_keys.iter().map(|api| ApiRange {
            key: api.api_key,
            name: api_name(api.api_key),
            min: api.min_version,
            max: api.max_version,
        });
        let mut features: Vec<Feature> = feature.collect();
        features.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(ClusterInfo {
            id,
            controller,
            nodes: self.nodes().await,
            features,
            supported: supported.collect(),
            apis: apis.collect(),
        })
    }
}

async fn api_versions(connection: &Connection) -> Result<ApiVersionsResponse, ClientError> {
    match connection.version::<ApiVersionsRequest>()? {
        3.. => connection.call(&api_versions_request()).await,
        _ => connection.call(&ApiVersionsRequest::default()).await,
    }
}
